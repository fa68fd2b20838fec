"""How a large store holds its records in memory: with compressed values, each of which can be read by itself.

Nothing that can be observed depends on it. Hashes, sizes, responses and snapshots are of the plain values, so
members need not agree on what they compress. A dictionary is freed with the last record that needs it.
"""

from __future__ import annotations

import msgspec
import zstandard

from store.component.dictionary import Compressor, decompressor
from store.mvcc.messages import CompressedRecord, KeptRecord, Record

SMALL_STORE_BYTES = 4 * 1024 * 1024  # up to which the dictionaries would cost more than they save
SMALL_VALUE_BYTES = 512
DICTIONARY_COST = 8  # for each of its bytes: it has a decompressor of its own, and should earn more than that
MOST_SHARE = 0.75  # of its size; a value that compresses less, such as an encrypted one, stays as it is
MAX_SKIPPED = 64  # values that are not even tried after a series of those


class Compression:
    def __init__(self) -> None:
        self._compressor = Compressor(DICTIONARY_COST)
        self._decompressor: zstandard.ZstdDecompressor = decompressor()
        self._failures = self._skips = 0

    def kept(self, record: Record, store_bytes: int) -> KeptRecord:
        """Return the form in which a store of this size holds a record."""
        value = record.value
        if len(value) < SMALL_VALUE_BYTES or store_bytes < SMALL_STORE_BYTES:
            return record
        if self._skips:
            self._skips -= 1
            return record
        if self._compressor.is_due:
            self._decompressor = decompressor(self._compressor.renew())
        packed = self._compressor.pack(record.key, value)
        if len(packed) > len(value) * MOST_SHARE:
            self._skips, self._failures = min(self._failures, MAX_SKIPPED), self._failures + 1
            return record
        self._failures = 0
        key, _, *numbers = msgspec.structs.astuple(record)
        # zstandard shrinks its buffer by changing the length alone, so only a copy takes less memory.
        return CompressedRecord(
            key, bytes(memoryview(packed)), len(value), self._decompressor.decompress, *numbers
        )
