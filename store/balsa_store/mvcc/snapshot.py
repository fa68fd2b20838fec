"""Writes a point-in-time view of the store in chunks, while requests go on being applied. `loader` reads them.

History makes the view cheap. What is kept is, in two parts: for each key the oldest record, where the log
no longer has it (in key order), and then the log itself up to the revision of the view. Requests applied
meanwhile only append, and `release_some` waits until the view is exhausted or dropped.

    chunk    = msgpack [kind, ...]
    format 1 = header base* log* end
    format 2 = header layout mixed* end

Format 2 has the same records as format 1, in a form that a large store loads faster. The end carries the number of
records, so that a snapshot that lost its tail is not taken for a whole one.
"""

from collections.abc import Iterator
from itertools import chain, compress
from operator import not_
from typing import Annotated, cast

import msgspec

from balsa_store.mvcc import slices
from balsa_store.mvcc.cold import SMALL_VALUE_BYTES, in_columns, plain
from balsa_store.mvcc.columns import Columns
from balsa_store.mvcc.messages import KeptRecord, Record
from balsa_store.mvcc.sizes import RECORD_OVERHEAD_BYTES, with_overhead_bytes
from balsa_store.mvcc.store import MvccStore

ROWS_FORMAT = 1
COLUMNS_FORMAT = 2
CHUNK_BYTES = 512 * 1024  # the records of one chunk take at most this, unless a single one is longer
CHUNK_RECORDS = 2000  # at most this many records are scanned for one chunk


class Damaged(Exception):
    """The chunks are no snapshot that can be loaded; the text says why."""


class Header(msgspec.Struct, array_like=True, tag="header", frozen=True):
    format: int
    revision: int
    compact_revision: int
    base_hash: int
    log_start: int  # the first revision that is in the log


class Base(msgspec.Struct, array_like=True, tag="base"):
    records: list[Record]


class Log(msgspec.Struct, array_like=True, tag="log"):
    records: list[Record]


class Layout(msgspec.Struct, array_like=True, tag="layout"):
    """What the store will be like once it is loaded. Other values would make the load slower, but not wrong."""

    plain_bytes: int
    bounds: list[bytes]  # of the index


class Mixed(msgspec.Struct, array_like=True, tag="mixed"):
    """Records of the base or of the log. Those whose values belong in a scratch file are in columns."""

    small: list[Record]
    large: list[Columns]
    # For each record in order, 1 if it is the next of `large`, or 0 if it is the next of `small`.
    is_large: bytes
    hashes: list[Annotated[int, msgspec.Meta(ge=0, lt=2**32)]] | None  # The base has no rolling hashes.

    @classmethod
    def from_records(cls, records: list[KeptRecord], hashes: list[int] | None) -> Mixed:
        # Only a large value is ever compressed or in a file.
        is_large = bytes(
            [type(record) is not Record or len(record.value) >= SMALL_VALUE_BYTES for record in records]
        )
        small = cast("list[Record]", list(compress(records, map(not_, is_large))))
        return cls(small, in_columns(list(compress(records, is_large))), is_large, hashes)


class End(msgspec.Struct, array_like=True, tag="end", frozen=True):
    records: int
    last_hash: int


Chunk = Header | Base | Log | Layout | Mixed | End

_encode_into = msgspec.msgpack.Encoder().encode_into


class MvccView:
    """A point-in-time view of the store, which is cheap to take. `chunks` may be consumed slowly, but only once.
    `close` the view if it is not consumed to its end."""

    def __init__(self, store: MvccStore, has_columns: bool = False) -> None:
        self._store = store
        self._log_length = len(store.log)
        first = store.log.slice(0, 1)
        self._header = Header(
            COLUMNS_FORMAT if has_columns else ROWS_FORMAT,
            store.revision,
            store.compact_revision,
            store.log.base_hash,
            first[0].mod_revision if first else store.revision + 1,
        )
        self._last_hash = store.log.last_hash
        self._open = True
        store.pins += 1

    def close(self) -> None:
        if self._open:
            self._open = False
            self._store.pins -= 1

    def chunks(self, prefix: bytes = b"") -> Iterator[bytes]:
        """Yield the snapshot's encoded chunks, each with `prefix` in front, and then close the view. They are
        encoded in one buffer, because a new one would be reallocated a dozen times for each chunk.
        """
        buffer = bytearray(prefix)
        try:
            for part in self._chunks():
                _encode_into(part, buffer, len(prefix))
                yield bytes(buffer)
        finally:
            self.close()

    def _chunks(self) -> Iterator[Chunk]:
        yield self._header
        has_columns = self._header.format == COLUMNS_FORMAT
        if has_columns:
            yield Layout(self._store.plain_bytes, _thinned(self._store.index.bounds()))
        count = 0
        for records in chain.from_iterable(map(_pieces, self.base())):
            count += len(records)
            yield Mixed.from_records(records, None) if has_columns else Base(plain(records))
        position = 0
        for records in chain.from_iterable(map(_pieces, self.log())):
            if has_columns:
                yield Mixed.from_records(records, self._store.log.hashes(position, len(records)))
            else:
                yield Log(plain(records))
            position += len(records)
        count += position
        yield End(count, self._last_hash)

    def base(self) -> Iterator[list[KeptRecord]]:
        """Yield lists of the records that are older than the revision log, in key order. Each list comes from a
        bounded number of keys, so that no step takes long, and may be empty.
        """
        after: bytes | None = None
        more = self._header.compact_revision > 0
        while more:
            records, after = self._store.index.records_before(self._header.log_start, after, CHUNK_RECORDS)
            more = after is not None
            yield records

    def log(self) -> Iterator[list[KeptRecord]]:
        """Yield lists of the changes in the revision log, oldest first."""
        for position in range(0, self._log_length, CHUNK_RECORDS):
            limit = min(CHUNK_RECORDS, self._log_length - position)
            yield self._store.log.slice(position, limit)


def _pieces(records: list[KeptRecord]) -> Iterator[list[KeptRecord]]:
    """Split records into lists of about `CHUNK_BYTES` at most. A larger record gets a list of its own."""
    for part in slices.within(with_overhead_bytes(records, RECORD_OVERHEAD_BYTES), CHUNK_BYTES):
        yield records[part]
    if not records:
        yield []  # The keys that were scanned for nothing are a step of their own.


def _thinned(bounds: list[bytes]) -> list[bytes]:
    """Leave out every second bound until the rest fits into a chunk."""
    while sum(map(len, bounds)) > CHUNK_BYTES:
        bounds = bounds[1::2]
    return bounds
