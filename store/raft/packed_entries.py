"""The data of the log's older entries in memory, compressed in blocks. Only a follower that lags reads it."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from itertools import accumulate, pairwise

import msgspec
import zstandard

LEVEL = -1


class PackedData(msgspec.Struct, frozen=True, gc=False):
    """It stands for the bytes from `start` to `end` of a block."""

    block: bytes
    start: int
    end: int

    def __len__(self) -> int:
        return self.end - self.start

    def __bytes__(self) -> bytes:
        return _unpacked(self.block)[self.start : self.end]


def packed(data: Sequence[bytes]) -> list[PackedData]:
    block = bytes(
        memoryview(zstandard.compress(b"".join(data), LEVEL))
    )  # a copy frees the rest of the buffer
    return [PackedData(block, *span) for span in pairwise(accumulate(map(len, data), initial=0))]


@lru_cache(maxsize=2)  # entries are read in their order
def _unpacked(block: bytes) -> bytes:
    return zstandard.decompress(block)
