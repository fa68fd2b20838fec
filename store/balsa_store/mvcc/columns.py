"""Records in columns, which a large store loads from a snapshot without decoding or copying each value.

The rows and the values have the same layout in a snapshot as in a block of `cold`. They are part of data version 6,
so the layout must not change.

    row = mod_revision:i64 create_revision:i64 lease:i64 value_bytes:u32 start:u32 stored_bytes:u32 crc32:u32

The numbers are little-endian. The last three describe what is stored of the value. Only `cold` stores values
compressed, so that the two sizes differ. The values begin at the first row's start, which need not be 0.
"""

from collections.abc import Sequence
from itertools import accumulate
from struct import Struct

import msgspec
from isal.isal_zlib import crc32

from balsa_store.mvcc.messages import Record

ROW = Struct("<qqqIIII")
MAX_RECORDS = 256  # This keeps a record's number in its block among the small integers that Python shares.


class Columns(msgspec.Struct, array_like=True):
    """Records that are no deletions."""

    keys: list[bytes]
    versions: list[int]
    rows: bytes
    values: memoryview

    @classmethod
    def from_records(cls, records: Sequence[Record]) -> Columns:
        """Raises struct.error if a number does not fit."""
        values = [record.value for record in records]
        sizes = list(map(len, values))
        pack = ROW.pack
        rows = [
            pack(record.mod_revision, record.create_revision, record.lease, size, end - size, size, checksum)
            for record, size, end, checksum in zip(
                records, sizes, accumulate(sizes), map(crc32, values), strict=True
            )
        ]
        keys = [record.key for record in records]
        versions = [record.version for record in records]
        return cls(keys, versions, b"".join(rows), memoryview(b"".join(values)))

    @property
    def is_consistent(self) -> bool:
        """Tell whether the columns have the same length, and the values end where the last row says."""
        count = len(self.keys)
        if not count or len(self.versions) != count or len(self.rows) != count * ROW.size:
            return False
        return min(self.versions) > 0 and len(extent(self.rows)) == len(self.values)

    @property
    def matches_checksums(self) -> bool:
        values = self.values
        first = extent(self.rows).start
        for _, _, _, _, start, size, checksum in ROW.iter_unpack(self.rows):
            if crc32(values[start - first : start - first + size]) != checksum:
                return False
        return True

    @property
    def payload_bytes(self) -> int:
        return sum(map(len, self.keys)) + len(self.values)

    def records(self) -> list[Record]:
        values = bytes(self.values)
        first = extent(self.rows).start
        return [
            Record(key, values[start - first : start - first + size], created, modified, version, lease)
            for key, version, (modified, created, lease, _, start, size, _) in zip(
                self.keys, self.versions, ROW.iter_unpack(self.rows), strict=True
            )
        ]


def extent(rows: bytes | bytearray) -> range:
    """Return where the values of these rows begin and end."""
    *_, first_start, _, _ = ROW.unpack_from(rows)
    *_, last_start, last_bytes, _ = ROW.unpack_from(rows, len(rows) - ROW.size)
    return range(first_start, last_start + last_bytes)
