"""The scenario `large`: the paths of a large store, with bounds so small that a few dozen keys reach them.

Members keep values in scratch files, sort the leaves of their index lazily, and switch from snapshots in rows to
snapshots in columns during the faults. The rule: at any time, a member has exactly the keys that the changes up to
its revision have left, in their order.
"""

import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NoReturn

from balsa_base.program import scratch
from balsa_base.program.scratch import ScratchSpace
from balsa_store.data_version import COLUMN_SNAPSHOTS
from balsa_store.mvcc import cold, columns, snapshot
from balsa_store.mvcc.messages import DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest
from balsa_store.mvcc.sorted_map import SortedMap
from balsa_store.state import log_commands as c
from tests.sim.store.clients import Caller
from tests.sim.store.cluster import Cluster
from tests.sim.store.invariants import Violation
from tests.sim.store.member import SimMember
from tests.sim.store.simulation import Report, Simulation

_KEYS = 60
_BOUNDS = (
    (scratch, "LARGE_STATE_BYTES", 4000),
    (scratch, "FILE_BYTES", 8000),
    (scratch, "SPARE_BYTES", 0),
    (cold, "_READ_TOGETHER_FROM", 2),
    (columns, "MAX_RECORDS", 8),
    (snapshot, "CHUNK_RECORDS", 12),
    (SortedMap.__init__, "__defaults__", ((), 4)),
)


@contextmanager
def _small_bounds() -> Iterator[None]:
    with ExitStack() as stack:
        for where, name, value in _BOUNDS:
            stack.callback(setattr, where, name, getattr(where, name))
            setattr(where, name, value)
        yield


def _report_damage(why: str) -> NoReturn:
    raise Violation(why)


class _LargeCluster(Cluster):
    def scratch(self) -> ScratchSpace:
        return ScratchSpace(Path(tempfile.gettempdir()), _report_damage)


class _Hoarder(Caller):
    """Writes runs of keys with small and large values, deletes ranges, and switches the store to columns."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster, "hrd")
        self._switch_at = self.world.rng.choice([0.0, 3.0, 8.0])
        self._think()

    def _think(self, *_: object) -> None:
        self.world.after(self.world.rng.uniform(0, 0.3), self._act)

    def _act(self) -> None:
        if not self.stopped:
            command = self._command()
            self.call(lambda member, answer: member.write(command, answer), False, self._think)

    def _command(self) -> c.Command:
        rng = self.world.rng
        if self.world.now > self._switch_at and not self.endpoint.machine.has(COLUMN_SNAPSHOTS):
            return c.EnableVersion(COLUMN_SNAPSHOTS.since)
        first = rng.randrange(_KEYS)
        if rng.random() < 0.1:
            return DeleteRangeRequest(_key(first), _key(first + rng.choice([1, 10])))
        numbers = rng.choice([range(first, first + 6), rng.sample(range(_KEYS), 6)])
        sizes = rng.choice([[80], [0, 63, 64, 150]])
        puts = [PutRequest(_key(number), rng.randbytes(rng.choice(sizes))) for number in numbers]
        return TxnRequest(success=[RequestOp(request_put=put) for put in puts])


def _key(number: int) -> bytes:
    return b"hoard/%03d" % number


class LargeSimulation(Simulation):
    CLUSTER = _LargeCluster

    def __init__(self, seed: int, trace: Callable[[str], None] | None = None, raising: bool = False) -> None:
        with _small_bounds():
            super().__init__(seed, trace, raising)
        self._hoarder = _Hoarder(self.cluster)
        self._check_somebody()

    def run(self) -> Report:
        with _small_bounds():
            return super().run()

    def _rest(self) -> None:
        self._hoarder.stopped = True
        super()._rest()

    def _verify(self) -> None:
        super()._verify()
        for member in self.cluster.alive:
            self._check_keys(member)

    def _check_somebody(self) -> None:
        """A check sorts the member's index, so most changes and snapshots must happen without one in between."""
        if alive := self.cluster.alive:
            self._check_keys(self.world.rng.choice(alive))
        self.world.after(self.world.rng.uniform(0, 0.6), self._check_somebody)

    def _check_keys(self, member: SimMember) -> None:
        store = member.machine.store
        changes = self.cluster.invariants.events
        newest = {record.key: record for record in changes if record.mod_revision <= store.revision}
        expected = [newest[key] for key in sorted(newest) if newest[key].version]
        if store.range(RangeRequest(b"\0", b"\0")).kvs != expected:
            raise Violation(f"keys: {member.name} does not have those of revision {store.revision}")
