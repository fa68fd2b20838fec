"""A histogram of durations whose buckets grow by 1 %. Pure.

From a microsecond to a day there are 2,532 of them, so its size does not depend on the number of samples.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable

LEAST_S = 1e-6
GROWTH = 1.01
_BUCKETS_PER_E = 1 / math.log(GROWTH)


class Histogram:
    __slots__ = ("_buckets", "max_s")

    def __init__(self, parts: Iterable[Histogram] = ()) -> None:
        self._buckets: Counter[int] = Counter()
        self.max_s = 0.0
        for part in parts:
            self._buckets.update(part._buckets)
            self.max_s = max(self.max_s, part.max_s)

    def __len__(self) -> int:
        return self._buckets.total()

    def add(self, seconds: float) -> None:
        self._buckets[int(math.log(seconds / LEAST_S) * _BUCKETS_PER_E) if seconds > LEAST_S else 0] += 1
        if seconds > self.max_s:
            self.max_s = seconds

    def percentile_s(self, percent: float) -> float:
        """Return the nearest-rank percentile, within 0.5 %; 0 without samples."""
        left = math.ceil(round(len(self) * percent / 100, 6))
        for bucket, count in sorted(self._buckets.items()):
            left -= count
            if left <= 0:
                return min(LEAST_S * math.pow(GROWTH, bucket + 0.5), self.max_s)
        return 0.0
