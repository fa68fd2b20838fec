"""One member: the replica, its state machine, its leases' clock and its disk, driven by virtual time.

The duties are those of `RaftNode`, in its order: a turn when something arrived or is due, a sync that takes
as long as the disk takes and during which inputs only gather, then what the sync allowed. Snapshots are
written a piece at a time between turns. A member that is told that the cluster does without it ends as there:
for its clients at once, for its peers when they can do without it. What the store's API does for its clients
(`store/api/service`) is `write` and `read`. The product's `LeaseKeeper.run` expires leases and switches the data
version.
"""

import random
from collections.abc import Callable, Iterator
from dataclasses import replace
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any

from balsa_store.mvcc.errors import RequestError
from balsa_store.raft.codec import Message
from balsa_store.raft.config import Join, RaftConfig
from balsa_store.raft.core.replica import Replica
from balsa_store.raft.engine import PARTING_S
from balsa_store.raft.errors import DiskFailed, Removed, StorageError
from balsa_store.raft.interface import NotLeader, ProposalDropped, RaftError, Stopped
from balsa_store.raft.membership import Change, Membership, Operation, member_id
from balsa_store.raft.network.greeting import Verdict
from balsa_store.raft.storage.directory import open_storage
from balsa_store.raft.storage.snapshot import SnapshotMeta, SnapshotWriter
from balsa_store.state import log_commands as c
from balsa_store.state.lease_keeper import LeaseKeeper
from balsa_store.state.machine import StoreMachine
from tests.sim.store.disk import PowerLoss, SimDisk
from tests.sim.store.engine import SimEngine
from tests.sim.store.event_loop import MemberLoop
from tests.sim.store.invariants import Violation

if TYPE_CHECKING:
    from tests.sim.store.cluster import Cluster

TOKEN = "simulated"
REQUEST_TIMEOUT_S = 3.0
RELEASE_CHANGES = 40
PUBLISH_S = 0.3

Answer = Callable[[Any, Exception | None], None]


def url(name: str) -> list[str]:
    return [f"https://{name}:2380"]


class SimMember:
    def __init__(self, cluster: Cluster, name: str, join: Join | None = None) -> None:
        rng = cluster.world.rng
        self.cluster = cluster
        self.world = cluster.world
        self.name = name
        self.id = member_id(url(name), TOKEN)
        self.disk = SimDisk(rng)
        self.join = join
        self.alive = False
        self.paused = False
        self.sync_s = (0.0003, 0.003)
        self.clock_offset_s = rng.uniform(0, 1e5)
        self.clock_rate = 1.0 + rng.uniform(-1, 1) * cluster.clock_drift
        self.boots = 0
        self.crash_after: str | None = None  # the kind of message whose sending is the last thing it does

    def clock(self) -> float:
        return self.clock_offset_s + self.world.now * self.clock_rate

    def knows(self, peer: int) -> bool:
        return peer in self.replica.membership.members

    @property
    def serves(self) -> bool:
        """Whether clients find an open listener."""
        return self.alive and self.expelled is None

    @property
    def leads(self) -> bool:
        return self.alive and self.replica.core.is_leader

    # Life

    def boot(self) -> None:
        """Start on what the disk holds. An error to read it fails the simulation: no fault here is fatal."""
        self.boots += 1
        self.world.trace(self.name, f"boots ({self.boots})")
        self.keeper = LeaseKeeper(self.clock)
        self.machine = StoreMachine(self.keeper, scratch=self.cluster.scratch())
        self.config = RaftConfig(
            name=self.name,
            data_dir=Path("/") / self.name,
            initial_members={name: url(name) for name in self.cluster.initial_names(self.name)},
            cluster_token=TOKEN,
            join=self.join,
            heartbeat_interval_s=0.1,
            election_timeout_s=self.cluster.election_timeout_s,
            snapshot_count=self.cluster.snapshot_count,
            catch_up_entries=self.cluster.catch_up_entries,
            limits=self.cluster.limits,
        )
        self.expelled: StorageError | None = None
        self._publish_at = 0.0
        self._publishing = False
        self.storage = open_storage(self.config, self.disk, self.world.rng.getrandbits)
        if self.storage.snapshot is not None:
            self.machine.restore(self.storage.snapshots.chunks(self.storage.snapshot))
        self.replica = Replica(
            self.config,
            self.storage,
            self.machine,
            self._send,
            self.clock,
            random.Random(self.world.rng.getrandbits(64)),
            self._wake,
            self._wake_for_reads,
        )
        self.replica.leadership.callbacks.append(
            lambda on: self.keeper.on_leadership(self.machine.leases, on)
        )
        self.alive = True
        self.paused = False
        self._syncing = self._turn_due = False
        self._timer = 0
        self._turn_at = 0.0
        self.loop = MemberLoop(self)
        self.loop.spawn(self.keeper.run(SimEngine(self, self.loop), lambda: self.machine.leases))
        self._loading: Iterator[None] | None = None
        self._writing: tuple[SnapshotMeta, SnapshotWriter, Iterator[bytes]] | None = None
        self._cleaning: Iterator[None] | None = None
        self.cluster.invariants.booted(self)
        self.replica.on_members = self._members_changed
        self.replica.greeter.on_expelled = self._expel
        self._members_changed(self.replica.membership)
        for booted in self.cluster.on_booted:
            booted(self)
        self._wake()

    def die(self, machine_too: bool) -> None:
        """kill -9, or the power fails, perhaps in the middle of what it was writing."""
        if not self.alive:
            return
        self.world.trace(self.name, "loses power" if machine_too else "is killed")
        if self._syncing:
            self.disk.power_fails_in = self.world.rng.randint(1, 3)
            try:
                self.replica.sync()
            except PowerLoss:
                pass
            except DiskFailed:
                assert self.disk.failing
        self._stop(machine_too)

    def _stop(self, machine_too: bool) -> None:
        self.alive = False
        self.loop.end()
        self.crash_after = None
        if machine_too:
            self.disk.power_lost()
        else:
            self.disk.process_killed()
        self.cluster.invariants.died(self)
        self.cluster.died(self, machine_too)

    def pause(self) -> None:
        self.world.trace(self.name, "is paused")
        self.paused = True

    def resume(self) -> None:
        self.world.trace(self.name, "goes on")
        self.paused = False
        self.loop.resume()
        if self.alive and not self._syncing:
            self._turn_due = False
            self._wake()

    # Among the others

    def _members_changed(self, membership: Membership) -> None:
        self.cluster.members_changed(self)
        if self.replica.removed:
            self._expel(self.replica.greeter.removed())

    def _expel(self, error: StorageError) -> None:
        if self.expelled is None:
            self.expelled = error
            self.world.trace(self.name, f"ends: {type(error).__name__}")
            limit_s = PARTING_S if isinstance(error, Removed) else 0.0
            self.world.after(0.0, self._part, self.boots, self.world.now + limit_s)

    def _part(self, boot: int, deadline: float) -> None:
        if boot != self.boots or not self.alive:
            return
        self.replica.abandon(Stopped("the member ends"), Stopped("the member ends"))
        if self.replica.greeter.has_parted or self.world.now >= deadline:
            self.cluster.retire(self.name)
        else:
            self.world.after(0.1, self._part, boot, deadline)

    def verdict_on(self, other: SimMember) -> Verdict | None:
        """None if it dies of it."""
        verdicts: list[Verdict] = []
        self._guard(lambda: verdicts.append(self.replica.greeter.verdict_on(other.replica.greeter.hello())))
        return verdicts[0] if verdicts and self.alive else None

    def told(self, other: SimMember, verdict: Verdict) -> None:
        self._guard(lambda: self.replica.greeter.told(other.id, verdict, other.storage.identity.data_id))

    def _publish(self) -> None:
        me = self.replica.membership.members.get(self.id)
        if me is None or self._publishing or self.clock() < self._publish_at:
            return
        published = replace(me, name=self.name, data_id=self.storage.identity.data_id)
        if published == me:
            return

        def answered(result: Any, error: Exception | None) -> None:
            self._publishing = False

        self._publishing, self._publish_at = True, self.clock() + PUBLISH_S
        self.change(Change(Operation.PUBLISH, published), answered)

    # Turns

    def _wake(self) -> None:
        if not self._turn_due and not self._syncing:
            self._turn_due = True
            self.world.after(self.world.rng.uniform(0.00005, 0.0005), self._turn, self.boots)

    def _wake_for_reads(self) -> None:
        if self._turn_due or self._syncing or self.paused:
            self._wake()
        else:
            self._guard(self._serve_reads)

    def _serve_reads(self) -> None:
        if not self.replica.serve_reads():
            self._wake()
        elif self.replica.held_until < self._turn_at:
            self._set_timer()

    def _turn(self, boot: int) -> None:
        if boot != self.boots or not self.alive or self.paused or self._syncing:
            self._turn_due = False
            return
        self._turn_due = False
        self._guard(self._step)

    def _step(self) -> None:
        replica = self.replica
        replica.step()
        if replica.must_sync:
            self.cluster.invariants.turned(self)
            replica.apply_ahead()
            self._syncing = True
            took_s = self.world.rng.uniform(*self.sync_s)
            self.world.after(took_s, self._synced, self.boots, took_s)
            interval_s = self.config.heartbeat_interval_s
            for number in range(1, 1 + int(min(took_s, self.config.election_timeout_s / 2) / interval_s)):
                self.world.after(number * interval_s, self._heartbeat, self.boots)
        else:
            self._complete()

    def _heartbeat(self, boot: int) -> None:
        """While a sync runs, as `RaftNode` does."""
        if boot == self.boots and self.alive and self._syncing and not self.paused:
            self.replica.heartbeat()

    def _synced(self, boot: int, took_s: float) -> None:
        if boot != self.boots or not self.alive:
            return
        if self.paused:
            self.world.after(0.05, self._synced, boot, took_s)
            return
        self._syncing = False

        def finish() -> None:
            self.replica.sync()
            if took_s * self.clock_rate > self.config.election_timeout_s:
                self.replica.step_down()
            self._complete()

        self._guard(finish)

    def _complete(self) -> None:
        replica = self.replica
        replica.release()
        self.cluster.invariants.turned(self)  # before a change of members is applied
        replica.finish()
        self._between_turns()
        self.machine.store.release_some(RELEASE_CHANGES)
        if replica.has_more:
            self._wake()
        else:
            self._set_timer()

    def _set_timer(self) -> None:
        self._timer += 1
        self._turn_at = self.replica.wake_at
        wait_s = max(0.0, (self._turn_at - self.clock()) / self.clock_rate) + 0.0005
        self.world.after(wait_s, self._timer_fired, self.boots, self._timer)

    def _timer_fired(self, boot: int, timer: int) -> None:
        if timer == self._timer and boot == self.boots and self.alive:
            self._wake()

    def _between_turns(self) -> None:
        self._publish()
        replica = self.replica
        if self._writing is not None or self._cleaning is not None:
            return  # one job at a time, as `Background` has it
        if replica.installer.received is not None:
            self._load_piece()
        elif replica.snapshot_due:
            meta = replica.snapshot_meta()
            view = self.machine.snapshot()
            self._writing = meta, self.storage.snapshots.write(meta), iter(view.chunks())
            self.world.after(0.002, self._go_on, self.boots)

    def _load_piece(self) -> None:
        """What the leader sent is loaded a piece at a time, while turns go on."""
        installer = self.replica.installer
        if self._loading is None:
            assert installer.received is not None
            installer.received[0].finish()
            self._loading = installer.load()
        try:
            next(self._loading)
        except StopIteration:
            self._loading = None
            self.replica.install_received()
            self.cluster.invariants.installed(self)
            self._clean_up()
        self._wake()

    def _clean_up(self) -> None:
        compaction = self.replica.compaction
        self._cleaning = chain(compaction.forgetting(), compaction.removing())
        self.world.after(0.002, self._go_on, self.boots)

    def _go_on(self, boot: int) -> None:
        """With a snapshot that is being written or the remains of the one before, between two turns."""
        if boot != self.boots or not self.alive:
            return
        if self._syncing or self.paused:
            self.world.after(0.002, self._go_on, boot)
        elif self._writing is not None:
            self._guard(self._write_piece)
        elif self._cleaning is not None:
            self._guard(self._clean_piece)

    def _write_piece(self) -> None:
        assert self._writing is not None
        meta, writer, chunks = self._writing
        chunk = next(chunks, None)
        if chunk is not None:
            writer.write(chunk)
            self.world.after(0.002, self._go_on, self.boots)
            return
        self._writing = None
        writer.finish()
        self.replica.snapshot_taken(meta)
        self._clean_up()

    def _clean_piece(self) -> None:
        assert self._cleaning is not None
        try:
            next(self._cleaning)
        except StopIteration:
            self._cleaning = None
        else:
            self.world.after(0.002, self._go_on, self.boots)

    def _guard(self, work: Callable[[], None]) -> None:
        """A disk that fails ends the member; so does an error of any other kind, which is a defect."""
        try:
            work()
        except PowerLoss:
            self.world.trace(self.name, "loses power in the middle of an operation")
            self._stop(True)
            return
        except Violation:
            raise
        except Exception as error:
            if self.disk.failing:
                self.world.trace(self.name, f"stops: {error}")
                self._stop(False)
                return
            if self.cluster.raising:
                raise
            self.cluster.invariants.fail(f"{self.name}: {type(error).__name__}: {error}")
            return
        if self.crash_after == "now":
            self.world.trace(self.name, "dies of what it just sent")
            self.crash_after = None
            self.cluster.crash_trapped(self)

    def _send(self, peer: int, message: Message) -> bool:
        target = self.cluster.name_of.get(peer)
        if target is None:
            return False
        kind = message["type"]
        if kind in ("response_vote", "next_node_idx"):
            self.cluster.invariants.promised(self, target, message)
        elif kind == "request_vote":
            self.cluster.invariants.stood(self, message)
        if kind == self.crash_after:
            self.crash_after = "now"
        return self.cluster.network.send(self.name, target, message)

    # What the API does

    def write(self, command: c.Command, answer: Answer) -> None:
        def done(result: Any, error: RaftError | None) -> None:
            if error is None and isinstance(result, RequestError):
                answer(None, result)
            else:
                answer(result, error)

        self._propose(command, done)

    def read(self, request: Any, answer: Answer) -> None:
        def done(index: int, error: Exception | None) -> None:
            if error is not None:
                answer(None, error)
                return
            store = self.machine.store
            try:
                answer(store.txn(request) if hasattr(request, "compare") else store.range(request), None)
            except RequestError as refused:
                answer(None, refused)

        self.read_index(done)

    def read_index(self, answer: Answer) -> None:
        boot = self.boots
        invariants = self.cluster.invariants
        floor = invariants.highest_commit

        def done(index: int, error: RaftError | None) -> None:
            if boot != self.boots:
                return
            if error is None:
                invariants.read_served(self, floor)
            answer(index, error)

        self.replica.requests.reads.submit(self.clock() + REQUEST_TIMEOUT_S, done)
        self.world.after(0.0, self._read_asked, boot)

    def _read_asked(self, boot: int) -> None:
        """Act on a read in an event of its own, since a simulated client may ask in the middle of a turn."""
        if boot == self.boots and self.alive:
            self._wake_for_reads()

    def change(self, change: Change, answer: Answer) -> None:
        self.submit(b"", change, answer)

    def _propose(self, command: c.Command, done: Answer) -> None:
        self.submit(c.encode(command), None, done)

    def submit(self, command: bytes, change: Change | None, answer: Answer) -> None:
        what = command if change is None else change.pack()
        ledger = self.cluster.invariants.ledger

        def done(result: Any, error: RaftError | None) -> None:
            if isinstance(error, NotLeader | ProposalDropped):
                ledger.refused(what)
            answer(result, error)

        ledger.submitted(what)
        try:
            self.replica.requests.proposals.submit(command, self.clock() + REQUEST_TIMEOUT_S, done, change)
        except RaftError as error:
            done(None, error)
        self._wake()
