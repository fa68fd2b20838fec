"""Count what happens during a measurement, in slices of time. Pure: every call is told the time.

    warm-up: nothing counts │ from_s   everything counts   to_s │ late answers count for latency, not for throughput

Without the late ones, the requests that hang at the end would be missing from the percentiles.
"""

from __future__ import annotations

import math
from collections import Counter
from dataclasses import dataclass, field

from cluster import outages
from cluster.bench.histogram import Histogram

SLICE_S = 0.1  # the shortest slice
MAX_SLICES = 240
MAX_ERROR_KINDS = 16
OTHER, MISSING = "other", "event missing"  # kinds of errors


@dataclass(slots=True)
class Slice:
    succeeded: int = 0
    failed: int = 0
    pause_s: float = 0.0  # the longest time without service that ended in this slice
    pause_end_s: float = 0.0
    latencies: Histogram = field(default_factory=Histogram)


class Tally:
    def __init__(self, from_s: float, seconds: float, rate: float = 0.0, warm_up_s: float = 0.0) -> None:
        self.from_s, self.to_s = from_s, from_s + seconds
        count = min(max(int(seconds / SLICE_S), 1), MAX_SLICES)
        self.slice_s = seconds / count
        self.slices = [Slice() for _ in range(count)]
        self.errors: Counter[str] = Counter()
        self.last_success_s = from_s
        self._account = outages.PacedAccount(0.0, -warm_up_s, 1 / rate) if rate else outages.Account(0.0)

    @property
    def seconds(self) -> float:
        return self.to_s - self.from_s

    def succeed(self, began_s: float, now_s: float, sent_s: float | None = None) -> None:
        """Count a success. Its request was due at `began_s`, and was sent then unless `sent_s` is given."""
        if now_s < self.from_s:
            return
        slice_ = self._slice(now_s)
        slice_.latencies.add(now_s - began_s)
        if now_s <= self.to_s:
            slice_.succeeded += 1
            ended = self._account.succeed((sent_s or began_s) - self.from_s, now_s - self.from_s)
            if ended and ended.length_s > slice_.pause_s:
                slice_.pause_s, slice_.pause_end_s = ended.length_s, ended.to_s
            self.last_success_s = now_s

    def fail(self, kind: str, now_s: float, count: int = 1) -> None:
        if now_s >= self.from_s:
            self._slice(now_s).failed += count
            self.errors[kind if kind in self.errors or len(self.errors) < MAX_ERROR_KINDS else OTHER] += count

    def end(self, now_s: float) -> None:
        """End the measurement at `now_s` if that is before its planned end, and drop the time slices after
        it."""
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
        return self.slices[number if number < len(self.slices) else -1]
