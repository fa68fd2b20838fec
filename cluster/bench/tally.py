"""Count what happens during a measurement, in slices of time. Pure: every call is told the time.

    warm-up: nothing counts │ from_s   everything counts   to_s │ late answers count for latency, not for throughput

Without the late ones, the requests that hang at the end would be missing from the percentiles.
"""

from __future__ import annotations

import math
from collections import Counter
from dataclasses import dataclass, field

from cluster.bench.histogram import Histogram

SLICE_S = 0.25  # at least
MAX_SLICES = 240
MAX_ERROR_KINDS = 16
OTHER = "other"


@dataclass(slots=True)
class Slice:
    succeeded: int = 0
    failed: int = 0
    pause_s: float = 0.0  # the longest time without a success that ended in this slice
    latencies: Histogram = field(default_factory=Histogram)


class Tally:
    def __init__(self, from_s: float, seconds: float) -> None:
        self.from_s, self.to_s = from_s, from_s + seconds
        count = min(max(int(seconds / SLICE_S), 1), MAX_SLICES)
        self.slice_s = seconds / count
        self.slices = [Slice() for _ in range(count)]
        self.errors: Counter[str] = Counter()
        self.last_success_s = from_s

    @property
    def seconds(self) -> float:
        return self.to_s - self.from_s

    def succeed(self, began_s: float, now_s: float) -> None:
        if now_s < self.from_s:
            return
        slice_ = self._slice(now_s)
        slice_.latencies.add(now_s - began_s)
        if now_s <= self.to_s:
            slice_.succeeded += 1
            if now_s - self.last_success_s > slice_.pause_s:
                slice_.pause_s = now_s - self.last_success_s
            self.last_success_s = now_s

    def fail(self, kind: str, now_s: float, count: int = 1) -> None:
        if now_s >= self.from_s:
            self._slice(now_s).failed += count
            self.errors[kind if kind in self.errors or len(self.errors) < MAX_ERROR_KINDS else OTHER] += count

    def end(self, now_s: float) -> None:
        """End the measurement, early if its time is not over."""
        self.to_s = max(self.from_s, min(self.to_s, now_s))
        del self.slices[max(1, math.ceil(round(self.seconds / self.slice_s, 6))) :]

    def longest_pause_s(self, from_s: float = 0.0, to_s: float = math.inf) -> float:
        """Return the longest time without a success that ended between these seconds of the measurement."""
        pauses = [
            each.pause_s
            for number, each in enumerate(self.slices)
            if from_s < (number + 1) * self.slice_s and number * self.slice_s < to_s
        ]
        unfinished_s = self.to_s - self.last_success_s if self.last_success_s - self.from_s < to_s else 0.0
        return max([*pauses, unfinished_s])

    def per_s(self, from_s: float, to_s: float) -> float | None:
        """Return the throughput of the slices that lie between these seconds; None if none does."""
        first, end = math.ceil(round(from_s / self.slice_s, 6)), int(round(to_s / self.slice_s, 6))
        inside = self.slices[first:end]
        return sum(each.succeeded for each in inside) / (len(inside) * self.slice_s) if inside else None

    def _slice(self, now_s: float) -> Slice:
        return self.slices[min(int((now_s - self.from_s) / self.slice_s), len(self.slices) - 1)]
