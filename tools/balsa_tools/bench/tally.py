"""Count what happens during a measurement, in slices of time. Pure: every call is told the time.

    warm-up: nothing counts │ from_s   everything counts   to_s │ late answers count for latency, not for throughput

Without the late ones, the requests that hang at the end would be missing from the percentiles. A measurement
of infinite length lasts until `end` is called, and doubles the length of its slices whenever they are used up.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field

from balsa_launcher import outages
from balsa_tools.bench.histogram import Histogram

SLICE_S = 0.1  # the shortest slice
MAX_SLICES = 240
MAX_ERROR_KINDS = 16
OTHER, MISSING = "other", "event missing"  # kinds of errors

# A success is the time of an answer, and the time at which its request was sent.
Success = tuple[float, float]


@dataclass(slots=True)
class Slice:
    succeeded: int = 0
    failed: int = 0
    pause_s: float = 0.0  # the longest time without service that ended in this slice
    pause_end_s: float = 0.0
    latencies: Histogram = field(default_factory=Histogram)

    def add_counts(self, other: Slice) -> None:
        self.succeeded += other.succeeded
        self.failed += other.failed
        self.latencies = Histogram((self.latencies, other.latencies))


class Tally:
    def __init__(self, from_s: float, seconds: float, rate: float = 0.0, warm_up_s: float = 0.0) -> None:
        self.from_s, self.to_s = from_s, from_s + seconds
        count = max(int(min(seconds / SLICE_S, MAX_SLICES)), 1)
        self.slice_s = SLICE_S if seconds == math.inf else seconds / count
        self.slices = [Slice() for _ in range(count)]
        self.errors: Counter[str] = Counter()
        self.operations: defaultdict[str, Slice] = defaultdict(Slice)
        # If this is a list, the successes are collected in it, and another tally finds the outages.
        self.successes: list[Success] | None = None
        self.last_success_s = from_s
        self._account = outages.PacedAccount(0.0, -warm_up_s, 1 / rate) if rate else outages.Account(0.0)

    @property
    def seconds(self) -> float:
        return self.to_s - self.from_s

    @property
    def succeeded(self) -> int:
        return sum(slice_.succeeded for slice_ in self.slices)

    def succeed(
        self, began_s: float, now_s: float, sent_s: float | None = None, operation: str | None = None
    ) -> None:
        """Count a success. Its request was due at `began_s`, and was sent then unless `sent_s` is given."""
        if now_s < self.from_s:
            return
        slice_ = self._slice(now_s)
        slice_.latencies.add(now_s - began_s)
        if operation:
            self.operations[operation].latencies.add(now_s - began_s)
            self.operations[operation].succeeded += now_s <= self.to_s
        if now_s <= self.to_s:
            self._count_successes(slice_, 1, now_s, sent_s or began_s)

    def succeed_together(self, began_s: Sequence[float], now_s: float) -> None:
        """Count several successes that arrived in one message, such as the events of a watch response."""
        if now_s < self.from_s or not began_s:
            return
        slice_ = self._slice(now_s)
        for each_s in began_s:
            slice_.latencies.add(now_s - each_s)
        if now_s <= self.to_s:
            self._count_successes(slice_, len(began_s), now_s, max(began_s))

    def _count_successes(self, slice_: Slice, count: int, now_s: float, sent_s: float) -> None:
        slice_.succeeded += count
        if self.successes is None:
            self._note_service(slice_, now_s, sent_s)
        else:
            self.successes.append((now_s, sent_s))

    def note_service(self, now_s: float, sent_s: float) -> None:
        """Let a success that another tally has counted end an outage. Call this in the order of the answers."""
        self._note_service(self._slice(now_s), now_s, sent_s)

    def _note_service(self, slice_: Slice, now_s: float, sent_s: float) -> None:
        ended = self._account.succeed(sent_s - self.from_s, now_s - self.from_s)
        if ended and ended.length_s > slice_.pause_s:
            slice_.pause_s, slice_.pause_end_s = ended.length_s, ended.to_s
        self.last_success_s = now_s

    def fail(self, kind: str, now_s: float, count: int = 1) -> None:
        if now_s >= self.from_s:
            self._slice(now_s).failed += count
            self._count_errors(kind, count)

    def _count_errors(self, kind: str, count: int) -> None:
        self.errors[kind if kind in self.errors or len(self.errors) < MAX_ERROR_KINDS else OTHER] += count

    def add_counts(self, other: Tally) -> None:
        """Add all but the outages of another process's tally, which began with this one and ended no later."""
        for number, slice_ in enumerate(other.slices):
            self._slice(self.from_s + (number + 0.5) * other.slice_s).add_counts(slice_)
        for operation, counts in other.operations.items():
            self.operations[operation].add_counts(counts)
        for kind, count in other.errors.items():
            self._count_errors(kind, count)

    def end(self, now_s: float) -> None:
        """End the measurement at `now_s` if that is before its planned end, and drop the time slices after
        it."""
        self._stretch_to(now_s)
        self.to_s = max(self.from_s, min(self.to_s, now_s))
        del self.slices[max(1, math.ceil(round(self.seconds / self.slice_s, 6))) :]

    def longest_pause(self, from_s: float, to_s: float, begun_by_s: float = math.inf) -> tuple[float, float]:
        """Return the beginning and end of the longest outage between `from_s` and `to_s`. Only
        those that had begun by `begun_by_s` count.
        """
        ended = (outages.Span(each.pause_end_s - each.pause_s, each.pause_end_s) for each in self.slices)
        return outages.longest([*ended, self._account.lasting(self.seconds)], from_s, to_s, begun_by_s)

    def per_s(self, from_s: float, to_s: float) -> float | None:
        """Return the successful requests per second between two times of the measurement, over the whole time
        slices in that span, or None if it has none."""
        inside = self._between(from_s, to_s)
        return sum(each.succeeded for each in inside) / (len(inside) * self.slice_s) if inside else None

    def latencies(self, from_s: float, to_s: float) -> Histogram:
        """Return the latencies of the answers that came between two times of the measurement."""
        return Histogram(each.latencies for each in self._between(from_s, to_s))

    def _between(self, from_s: float, to_s: float) -> list[Slice]:
        return self.slices[math.ceil(round(from_s / self.slice_s, 6)) : int(round(to_s / self.slice_s, 6))]

    def _slice(self, now_s: float) -> Slice:
        number = int((now_s - self.from_s) / self.slice_s)
        if number >= len(self.slices):
            self._stretch_to(now_s)
            number = min(int((now_s - self.from_s) / self.slice_s), len(self.slices) - 1)
        return self.slices[number]

    def _stretch_to(self, now_s: float) -> None:
        while self.to_s == math.inf and now_s - self.from_s >= MAX_SLICES * self.slice_s:
            joined = []
            for pair in zip(self.slices[::2], self.slices[1::2], strict=True):
                dropped, kept = sorted(pair, key=lambda slice_: slice_.pause_s)
                kept.add_counts(dropped)
                joined.append(kept)
            self.slices = joined + [Slice() for _ in joined]
            self.slice_s *= 2
