"""Draws the keys of a workload from a distribution. Pure."""

from __future__ import annotations

from bisect import bisect_left
from itertools import accumulate
from random import Random

from cluster.bench.plan import LATEST, UNIFORM

_ZIPF_EXPONENT = 0.99  # This is YCSB's exponent.


class Popularity:
    """Ranks `count` keys. Zipfian ranks are scattered over the keys, and `latest` ranks the newest key first."""

    def __init__(self, distribution: str, count: int, random: Random) -> None:
        self._random, self._prefers_latest = random, distribution == LATEST
        # The list is a ring, in which the most popular key is at `_first`.
        self._ranked = (
            list(reversed(range(count))) if self._prefers_latest else random.sample(range(count), count)
        )
        self._first = 0
        exponent = 0.0 if distribution == UNIFORM else _ZIPF_EXPONENT
        self._weights = list(accumulate(rank**-exponent for rank in range(1, count + 1)))

    def draw(self) -> int:
        rank = bisect_left(self._weights, self._random.random() * self._weights[-1])
        return self._ranked[(self._first + rank) % len(self._ranked)]

    def note_insert(self, index: int) -> None:
        if self._prefers_latest:
            self._first = (self._first - 1) % len(self._ranked)
            self._ranked[self._first] = index
