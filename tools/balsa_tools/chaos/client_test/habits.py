"""What a program does while no fault is in force. The faults are aimed at these habits. Pure.

Nothing here knows the meaning of a key. A key that is written again and again stands for itself. Other keys form
*families* by the shape of their names: /jobs/17 and /jobs/3fa2 both belong to /jobs/*. Deletions form families
of their own.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from itertools import pairwise

from balsa_store.client.request_record import Operation, Request
from balsa_tools.chaos.client_test import trace
from balsa_tools.chaos.client_test.trace import History, Write

_IDENTIFIER = re.compile(rb"(?!v\d+$).*\d.*", re.DOTALL)  # a part of a key with a digit, but no version
_FIRST_WORD = re.compile(rb"[A-Za-z]+[-_:.]|")
_LEAST_TICKS = 6  # Fewer intervals do not show a rhythm.
_MOST_JITTER = 1.5  # the longest interval of a rhythm, divided by its shortest


@dataclass(frozen=True, slots=True)
class Window:
    """The program's requests during one run of the exercising command, or during some time without one."""

    requests: Sequence[Request]
    seconds: float
    failure: str | None = None  # how the command has failed

    def followed_by(self, later: Window) -> Window:
        return Window([*self.requests, *later.requests], self.seconds + later.seconds, self.failure)


class Habits:
    """The habits in some runs of the command, and in the idle time after them."""

    def __init__(
        self, runs: Sequence[Window], idle: Window, history: History, renamed: Collection[bytes] = ()
    ) -> None:
        """`renamed` has keys that recur, but have another name after each start."""
        self.history = history
        self._windows = runs
        self.run_s = max(run.seconds for run in runs)
        self.requests = [request for window in (*runs, idle) for request in window.requests]
        self.idle = idle
        self._runs = [self.writes_in(run.requests) for run in runs]
        self._idle = self.writes_in(idle.requests)
        first = min((request.revision for request in self.requests), default=0)
        self._changed = {change.key for change in history.between(first, history.revision)}
        windows_by_name = Counter(
            name
            for run in (*self._runs, self._idle)
            for name in {name for write in run for name in (write.name, generic(write.name))}
        )
        self._recurring = {name for name, windows in windows_by_name.items() if windows > 1} - set(renamed)
        self.families: dict[bytes, list[Write]] = defaultdict(list)
        for write in self.writes_in(self.requests):
            self.families[self.family(write.name)].append(write)
        self.families = dict(self.families)

    def after_restart(self, requests: Sequence[Request]) -> Habits:
        """Return these habits, but let a key such as /lock/LEASE stand for the one that has replaced it."""
        names = {write.name for write in self.writes_in(requests)}
        successors = {generic(name) for name in names - self._recurring}
        renamed = [
            name for name in self.families if name not in names and name != generic(name) in successors
        ]
        return Habits(self._windows, self.idle, self.history, renamed)

    def writes_in(self, requests: Sequence[Request]) -> list[Write]:
        return trace.writes_and_deletions(requests, self.history)

    def family(self, name: bytes) -> bytes:
        return next((known for known in (name, generic(name)) if known in self._recurring), None) or shape(
            name
        )

    def prefix(self, family: bytes) -> bytes:
        """Return what the keys of a family begin with."""
        keys = sorted({write.key for write in self.families[family]})
        if self.families[family][0].name == family:
            return keys[0]
        literal = family.removeprefix(trace.DELETIONS).partition(b"*")[0]
        # A directory with a digit in its name, such as /app2/, is constant if all keys share it.
        shared = trace.common_prefix(keys[0], keys[-1]) if len(keys) > 1 else b""
        return max(literal, shared[: shared.rfind(b"/") + 1], key=len)

    def pattern(self, family: bytes) -> str:
        """Return the pattern by which a fault recognises the writes of a family."""
        first = self.families[family][0]
        keys = family.removeprefix(trace.DELETIONS) if first.is_deletion else family
        pieces = [keys] if first.name == family else keys.split(b"*")
        verb = b"delete " if first.is_deletion else b"put "
        return (verb + b"[^/]*".join(map(re.escape, pieces))).decode("latin-1")

    def writes_per_run(self, family: bytes) -> int | None:
        """Return how often each run writes to a family, if the runs agree and nothing else writes to it."""
        counts = {self.count(family, run) for run in self._runs}
        return counts.pop() if len(counts) == 1 and not self.writes_unasked(family) else None

    def count(self, family: bytes, writes: Sequence[Write]) -> int:
        return sum(self.family(write.name) == family for write in writes)

    def intervals_s(self, family: bytes) -> list[float]:
        times_s = sorted(write.request.time_s for write in self.families.get(family, ()))
        return [later - earlier for earlier, later in pairwise(times_s)]

    def rhythm_s(self, family: bytes, least_ticks: int = _LEAST_TICKS) -> float | None:
        """Return the shortest interval between a family's writes, if they follow a timer."""
        intervals_s = self.intervals_s(family)
        is_regular = len(intervals_s) >= least_ticks and max(intervals_s) < _MOST_JITTER * min(intervals_s)
        return min(intervals_s) if is_regular else None

    def writes_unasked(self, family: bytes) -> bool:
        """Tell whether the program writes to a family while the command does not run."""
        return self.count(family, self._idle) > 0

    def duties(self) -> set[bytes]:
        """Return the families that one instance writes by itself, and no other instance does."""
        writers: dict[bytes, list[int]] = defaultdict(list)
        for write in self._idle:
            if not write.lease:
                writers[self.family(write.name)].append(write.session)
        return {
            family for family, sessions in writers.items() if len(sessions) > 1 and len(set(sessions)) == 1
        }

    def has_unmeasured_timer(self) -> bool:
        """Tell whether the program modifies a key by itself, but has done so too rarely to show a rhythm."""
        return any(
            self.writes_unasked(family) and len(writes) <= _LEAST_TICKS and self.modifies(family)
            for family, writes in self.families.items()
        )

    def has_ended_handovers(self) -> bool:
        """Tell whether some leased keys were written only before the last run. Instances that have just started do
        that while they divide their locks, but it is no habit."""
        early = {generic(write.key) for run in self._runs[:-1] for write in run if write.lease}
        late = {generic(write.key) for write in (*self._runs[-1], *self._idle) if write.lease}
        return bool(early - late)

    def repeats_values(self, family: bytes) -> bool:
        """Tell whether one run writes the same value to a family twice."""
        for run in (*self._runs, self._idle):
            own = [write for write in run if self.family(write.name) == family]
            if len({self.history.value(write.key, write.revision) for write in own}) < len(own):
                return True
        return False

    def changes(self, keys: Operation) -> bool:
        """Tell whether any client has changed one of these keys while the program was observed."""
        return any(trace.contains(keys, key) for key in self._changed)

    def modifies(self, family: bytes) -> bool:
        """Tell whether the program reads or compares a key of this family before each write to it."""
        reads = trace.reads(self.requests)
        writes = self.families.get(family, [])
        return len(writes) > 1 and all(
            write.key in write.compared_keys() or trace.read_before(write, reads, earlier.request.time_s)
            for earlier, write in pairwise(writes[-20:])
        )


def shape(key: bytes) -> bytes:
    """Replace the parts of a key that identify one thing among many by `*`."""
    *directories, name = key.split(b"/")
    word = _FIRST_WORD.match(name)
    assert word is not None  # The pattern matches the empty string too.
    return b"/".join(
        [*(b"*" if _IDENTIFIER.fullmatch(part) else part for part in directories), word[0] + b"*"]
    )


def directory(key: bytes) -> bytes:
    """Return what a key has in common with its successors, whatever their names are."""
    return shape(key).rpartition(b"/")[0]


def generic(key: bytes) -> bytes:
    """Replace only those parts of a key by `*` that have a digit, since its next use probably has other ones."""
    *directories, name = shape(key).split(b"/")
    last = key.rpartition(b"/")[2]
    return b"/".join([*directories, name if _IDENTIFIER.fullmatch(last) else last])
