"""How a large store keeps its values out of memory: in scratch files, from which each is read when needed.

As with `compression`, which comes first, nothing that can be observed depends on it, so members need not agree on
it. Values are gathered in blocks, and a block that cannot be written stays in memory. A file goes with the last
record that needs it. When a compaction leaves few records in many files, the store moves them (`is_wasteful`).
"""

from collections import Counter
from collections.abc import Callable, Sequence
from itertools import batched, groupby, repeat
from struct import Struct
from typing import cast
from weakref import WeakSet

import msgspec
from isal.isal_zlib import crc32

from balsa_base.program import scratch
from balsa_base.program.scratch import ScratchFile, ScratchSpace
from balsa_store.mvcc import columns
from balsa_store.mvcc.columns import ROW, Columns
from balsa_store.mvcc.messages import CompressedRecord, KeptRecord, Record
from balsa_store.mvcc.sizes import MEMORY_OVERHEAD_BYTES

SMALL_VALUE_BYTES = 64  # smaller values stay in memory, since the saving does not pay for a system call
BLOCK_BYTES = 256 * 1024
_READ_COST_BYTES = 4096  # One system call takes about as long as copying this much.
_READ_TOGETHER_FROM = 32  # Fewer records do not repay the search for blocks that they share.
_SPARE_FILES = 2  # the oldest and the newest file are only partly used
_MOST_FILES_SHARE = 2  # the files may take this multiple of the store's size

_ROW_BYTES = ROW.size
_pack_row = ROW.pack
_unpack_row = ROW.unpack_from
_unpack_value_bytes = Struct("<24xI").unpack_from
_unpack_numbers = Struct("<qqq").unpack_from
_unpack_modified, _unpack_created, _unpack_lease = (Struct(f"<{8 * at}xq").unpack_from for at in range(3))


class _Block(msgspec.Struct, gc=False, eq=False):
    """Values that are written together, with a row of numbers for each. It holds them until it has an `offset`."""

    file: ScratchFile
    rows: bytearray
    values: list[bytes]
    decompress: Callable[[bytes], bytes] | None = None  # set if the values are stored compressed
    offset: int | None = None  # This plus a row's start is the position of its value in the file.


class ColdRecord(msgspec.Struct, frozen=True, gc=False):
    """A record whose value is in a file. It reads like one, and leaves the store `plain`.

    Its numbers are in a row of its block, where they take less than half of what they would as objects.
    """

    key: bytes
    version: int
    block: _Block
    number: int

    @property
    def mod_revision(self) -> int:
        revision: int = _unpack_modified(self.block.rows, self.number * _ROW_BYTES)[0]
        return revision

    @property
    def create_revision(self) -> int:
        revision: int = _unpack_created(self.block.rows, self.number * _ROW_BYTES)[0]
        return revision

    @property
    def lease(self) -> int:
        lease: int = _unpack_lease(self.block.rows, self.number * _ROW_BYTES)[0]
        return lease

    @property
    def value_bytes(self) -> int:
        size_bytes: int = _unpack_value_bytes(self.block.rows, self.number * _ROW_BYTES)[0]
        return size_bytes

    @property
    def value(self) -> bytes:
        return self.plain().value

    def plain(self) -> Record:
        block = self.block
        row = _unpack_row(block.rows, self.number * _ROW_BYTES)
        modified, created, lease, value_bytes, start, size_bytes, checksum = row
        if block.offset is None:
            value = block.values[self.number]
        else:
            value = block.file.read(block.offset + start, size_bytes, checksum)
        if size_bytes < value_bytes:
            assert block.decompress is not None
            value = block.decompress(value)
        return Record(self.key, value, created, modified, self.version, lease)

    def without_value(self) -> Record:
        modified, created, lease = _unpack_numbers(self.block.rows, self.number * _ROW_BYTES)
        return Record(self.key, b"", created, modified, self.version, lease)


def plain(records: Sequence[KeptRecord]) -> list[Record]:
    """Return the plain form of each record. Values that are neighbours in a file are read with one system call."""
    if len(records) < _READ_TOGETHER_FROM or type(records[0]) is not ColdRecord:
        return [record if type(record) is Record else record.plain() for record in records]
    contents = {
        block: _read_if_worthwhile(block, count)
        for block, count in Counter(_blocks_of(records)).items()
        if count > 1 and block is not None
    }
    plain_records = []
    for record in records:
        if type(record) is ColdRecord and (read := contents.get(block := record.block)):
            first, content = read
            row = _unpack_row(block.rows, record.number * _ROW_BYTES)
            modified, created, lease, value_bytes, start, size_bytes, checksum = row
            value = content[start - first : start - first + size_bytes]
            if crc32(value) == checksum:  # Otherwise the record reads it again, and reports the damage.
                if size_bytes < value_bytes and block.decompress is not None:
                    value = block.decompress(value)
                plain_records.append(Record(record.key, value, created, modified, record.version, lease))
                continue
        plain_records.append(record.plain())
    return plain_records


def value_sizes(records: Sequence[KeptRecord]) -> list[int]:
    """Return each record's `value_bytes`, without a call for each."""
    return [
        len(record.value)
        if type(record) is Record
        else _unpack_value_bytes(record.block.rows, record.number * _ROW_BYTES)[0]
        if type(record) is ColdRecord
        else record.value_bytes
        for record in records
    ]


def in_columns(records: Sequence[KeptRecord]) -> list[Columns]:
    """Return the records in columns. Those that follow each other in a block are copied from it as they are."""
    blocks: list[Columns] = []
    converted = 0  # The records before this position are in `blocks`.

    def convert_up_to(position: int) -> None:
        parts = batched(plain(records[converted:position]), columns.MAX_RECORDS, strict=False)
        blocks.extend(map(Columns.from_records, parts))

    end = 0
    for block, neighbours in groupby(_blocks_of(records)):
        start = end
        end += len(list(neighbours))
        if block is None or end - start < _READ_TOGETHER_FROM:
            continue
        if copy := _copied(block, cast("Sequence[ColdRecord]", records[start:end])):
            convert_up_to(start)
            blocks.append(copy)
            converted = end
    convert_up_to(len(records))
    return blocks


def _blocks_of(records: Sequence[KeptRecord]) -> list[_Block | None]:
    return [record.block if type(record) is ColdRecord else None for record in records]


def _copied(block: _Block, records: Sequence[ColdRecord]) -> Columns | None:
    """Return None if the values have to be read one by one, which also reports any damage."""
    numbers = range(records[0].number, records[0].number + len(records))
    if block.decompress is not None or [record.number for record in records] != list(numbers):
        return None
    rows = bytes(block.rows[numbers.start * _ROW_BYTES : numbers.stop * _ROW_BYTES])
    if (values := _read(block, columns.extent(rows))) is None:
        return None
    keys = [record.key for record in records]
    copy = Columns(keys, [record.version for record in records], rows, memoryview(values))
    return copy if copy.matches_checksums else None


def _read_if_worthwhile(block: _Block, wanted_values: int) -> tuple[int, bytes] | None:
    """Return the start of the block's first value, and all of its values."""
    extent = columns.extent(block.rows)
    if len(extent) > wanted_values * _READ_COST_BYTES or (values := _read(block, extent)) is None:
        return None
    return extent.start, values


def _read(block: _Block, extent: range) -> bytes | None:
    """Read several values without checking them. Return None if the file does not have them all."""
    if block.offset is None:
        return None
    values = block.file.read_unchecked(block.offset + extent.start, len(extent))
    return values if len(values) == len(extent) else None


class ColdValues:
    def __init__(self, space: ScratchSpace | None) -> None:
        """Set up the storage of a large store's values in scratch files. Without `space`, all values stay in
        memory.
        """
        self._space = space
        self._files: WeakSet[ScratchFile] = WeakSet()
        self._block: _Block | None = None
        self._block_bytes = 0
        self._room_bytes = 0  # the bytes of records that fit before the next file is due
        self._has_left_out = False
        self.may_take_older = False
        """Set when values go to a file again after some stayed in memory; cleared by whoever moves those."""

    @property
    def has_file(self) -> bool:
        """Tell whether new values are currently written to a scratch file instead of being kept in memory."""
        return self._block is not None

    def is_wasteful(self, store_bytes: int) -> bool:
        """Tell whether the scratch files in use take too much of the disk for a store of this size."""
        return (len(self._files) - _SPARE_FILES) * scratch.FILE_BYTES > store_bytes * _MOST_FILES_SHARE

    def kept(self, record: Record | CompressedRecord, store_bytes: int) -> KeptRecord:
        """Return the record to keep in memory: one whose value goes to a scratch file, or the record itself if the
        store or the value is small, or there is no file.
        """
        if store_bytes < scratch.LARGE_STATE_BYTES:
            self._has_left_out = True
            return record
        if isinstance(record, Record):
            stored = record.value
            value_bytes = len(record.value)
        else:
            stored = record.packed
            value_bytes = record.value_bytes
        if value_bytes < SMALL_VALUE_BYTES:
            return record
        if self._room_bytes <= 0:
            self._begin_file(store_bytes)
        self._room_bytes -= len(record.key) + value_bytes + MEMORY_OVERHEAD_BYTES
        block = self._block if isinstance(record, Record) else self._block_for(record.decompress)
        if block is None:
            return record
        number = len(block.values)
        start = self._block_bytes
        size_bytes = len(stored)
        block.rows += _pack_row(
            record.mod_revision,
            record.create_revision,
            record.lease,
            value_bytes,
            start,
            size_bytes,
            crc32(stored),
        )
        block.values.append(stored)
        self._block_bytes = start + size_bytes
        if start + size_bytes >= BLOCK_BYTES or number == columns.MAX_RECORDS - 1:
            self._write(block)
        return ColdRecord(record.key, record.version, block, number)

    def all_kept(self, records: Sequence[Record | CompressedRecord], store_bytes: int) -> list[KeptRecord]:
        """Return the records of a snapshot chunk as they are kept in memory: in a large store, their values go to a
        scratch file. Uncompressed values take a faster path, a block at a time.
        """
        if store_bytes < scratch.LARGE_STATE_BYTES:
            self._has_left_out = True
            return list(records)
        kept: list[KeptRecord] = []
        for part in batched(records, columns.MAX_RECORDS, strict=False):
            large = [
                record for record in part if type(record) is Record and len(record.value) >= SMALL_VALUE_BYTES
            ]
            if len(large) == len(part):
                kept += self.kept_as_block(Columns.from_records(large), store_bytes) or large
            else:
                kept += [self.kept(record, store_bytes) for record in part]
        return kept

    def kept_as_block(self, records: Columns, store_bytes: int) -> list[KeptRecord] | None:
        """Write the values to a scratch file as they are, and return the records to keep. Return None if the store
        is small, or the values cannot be written."""
        if store_bytes < scratch.LARGE_STATE_BYTES:
            self._has_left_out = True
            return None
        if self._room_bytes <= 0:
            self._begin_file(store_bytes)
        count = len(records.keys)
        self._room_bytes -= records.payload_bytes + count * MEMORY_OVERHEAD_BYTES
        if self._block is None:
            return None
        file = self._block.file
        if (offset := self._append(file, records.values)) is None:
            return None
        block = _Block(file, bytearray(records.rows), [], offset=offset - columns.extent(records.rows).start)
        return list(map(ColdRecord, records.keys, records.versions, repeat(block), range(count)))

    def _block_for(self, decompress: Callable[[bytes], bytes]) -> _Block | None:
        """Return the block of values to which one compressed for `decompress` can be added. A block has one
        dictionary, so one with another is written out first."""
        if self._block is not None and self._block.decompress not in (None, decompress):
            self._write(self._block)
        if self._block is not None:
            self._block.decompress = decompress
        return self._block

    def _begin_file(self, store_bytes: int) -> None:
        if self._block is not None and self._block.values:
            self._write(self._block)
        self._room_bytes = scratch.FILE_BYTES
        self._block_bytes = 0
        file = self._space.create(store_bytes) if self._space else None
        if file is None:
            self._block = None
            self._has_left_out = True
        else:
            self._files.add(file)
            self._block = _Block(file, bytearray(), [])

    def _write(self, block: _Block) -> None:
        """Write a block of values to its scratch file. On failure, values stay in memory until the next file."""
        block.offset = self._append(block.file, b"".join(block.values))
        if block.offset is not None:
            block.rows = block.rows.copy()  # a copy has no spare capacity
            block.values = []
            self._block = _Block(block.file, bytearray(), [])
            self._block_bytes = 0

    def _append(self, file: ScratchFile, values: bytes | memoryview) -> int | None:
        offset = file.append(values)
        if offset is None:
            self._block = None
            self._has_left_out = True
        elif self._has_left_out:
            self._has_left_out = False
            self.may_take_older = True
        return offset
