"""The revision log: every kept change in order, for watches that start in the past, and the rolling hash.

The hash after a change is the CRC-32 of the change continued from the hash before it, so equal hashes at a
revision prove equal histories up to it. One 32-bit number per change is kept, so any kept revision can be
asked for.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from math import inf
from operator import attrgetter
from struct import Struct

from isal.isal_zlib import crc32

from balsa_store.mvcc.messages import KeptRecord, Record
from balsa_store.mvcc.turnover import Turnover

_BLOCK_CHANGES = 1024
_numbers = Struct("<qqqq")
_mod_revision = attrgetter("mod_revision")


def rolling_hashes(records: Sequence[Record], last_hash: int) -> list[int]:
    """Return the hash after each of these changes, which follow the one with `last_hash`. Raises struct.error."""
    pack = _numbers.pack
    return [
        last_hash := crc32(
            pack(record.mod_revision, record.create_revision, record.version, record.lease)
            + record.key
            + record.value,
            last_hash,
        )
        for record in records
    ]


class RevisionLog:
    def __init__(self, base_hash: int = 0) -> None:
        self._records: list[KeptRecord] = []
        self._hashes = array("I")
        self._base_hash = self.last_hash = base_hash
        self.last_revision = 0  # the newest change's revision, which may be unfinished
        self.dropped = 0  # the number of dropped changes; a position plus this identifies a change for good
        self._turnovers: dict[int, Turnover] = {}  # at most one for each whole block that the log has

    def __len__(self) -> int:
        return len(self._records)

    @property
    def base_hash(self) -> int:
        """Return the rolling hash of the history before the oldest change that the log still has."""
        return self._base_hash

    @property
    def first_revision(self) -> float:
        """Return the revision of the oldest kept change, or infinity if there is none."""
        return self._records[0].mod_revision if self._records else inf

    def append(self, record: Record, kept: KeptRecord | None = None) -> None:
        """Append a change and extend the rolling hash. If `kept` is given, it is stored in place of `record`."""
        numbers = _numbers.pack(record.mod_revision, record.create_revision, record.version, record.lease)
        self.last_hash = crc32(record.value, crc32(numbers + record.key, self.last_hash))
        self.last_revision = record.mod_revision
        self._hashes.append(self.last_hash)
        self._records.append(kept or record)

    def extend(self, kept: Sequence[KeptRecord], hashes: Sequence[int]) -> None:
        """Append several changes with their `rolling_hashes`."""
        self._hashes.extend(hashes)
        self._records += kept
        if kept:
            self.last_hash = hashes[-1]
            self.last_revision = kept[-1].mod_revision

    def replace(self, position: int, record: KeptRecord) -> None:
        """Replace the change at a position by another form of it, such as one whose value is in a file."""
        self._records[position] = record

    def position(self, revision: int) -> int:
        """Return the position of the first change at or after `revision`."""
        return bisect_left(self._records, revision, key=_mod_revision)

    def revision_at(self, position: int) -> int:
        return self._records[position].mod_revision

    def slice(self, start: int, limit: int) -> list[KeptRecord]:
        return self._records[start : start + limit]

    def hashes(self, start: int, limit: int) -> list[int]:
        return self._hashes[start : start + limit].tolist()

    def whole_revisions(self, start: int, limit: int, before: int | None = None) -> list[KeptRecord]:
        """Return about `limit` changes from the position `start` on, never a part of a revision.

        The result ends at `before` at the latest, which must be a position at which a revision begins.
        """
        end = min(start + limit, len(self._records) if before is None else before)
        if start >= end:
            return []
        end = bisect_right(self._records, self._records[end - 1].mod_revision, key=_mod_revision)
        return self._records[start:end]

    def turnovers(self, start: int) -> Iterator[Turnover]:
        """Yield the turnover of the changes from a position on, a block at a time, and keep that of whole blocks.

        Changes that are appended after the first block do not count. Those from `start` on must not be dropped.
        """
        first = self.dropped + start
        end = self.dropped + len(self._records)
        while first < end:
            block = first // _BLOCK_CHANGES
            count = min((block + 1) * _BLOCK_CHANGES, end) - first
            if count < _BLOCK_CHANGES:
                yield Turnover.of(self.slice(first - self.dropped, count))
            else:
                if block not in self._turnovers:
                    self._turnovers[block] = Turnover.of(self.slice(first - self.dropped, count))
                yield self._turnovers[block]
            first += count

    def hash_at(self, revision: int) -> int:
        position = bisect_right(self._records, revision, key=_mod_revision)
        return self._hashes[position - 1] if position else self._base_hash

    def drop_last(self, count: int) -> None:
        """Free the last records of a log that is no longer in use."""
        del self._records[-count:], self._hashes[-count:]
        self._turnovers.pop((self.dropped + len(self._records)) // _BLOCK_CHANGES, None)

    def drop_first(self, count: int) -> None:
        """Forget the oldest changes; `count` must end at the end of a revision."""
        if count:
            self._base_hash = self._hashes[count - 1]
            for block in range(self.dropped // _BLOCK_CHANGES, (self.dropped + count) // _BLOCK_CHANGES):
                self._turnovers.pop(block, None)
            self.dropped += count
            del self._records[:count]
            del self._hashes[:count]
