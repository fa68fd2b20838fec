"""Builds a new store beside the old one, from the chunks of a `snapshot` or from another program's records.

This is most of a large member's start, so everything is done for a chunk at a time. All functions raise Damaged.
"""

import struct
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import batched
from operator import lt
from random import Random

import msgspec
from msgspec.structs import force_setattr

from balsa_base.program.scratch import ScratchSpace
from balsa_store.mvcc import slices, snapshot
from balsa_store.mvcc.columns import Columns
from balsa_store.mvcc.index import KeyIndex
from balsa_store.mvcc.log import RevisionLog, rolling_hashes
from balsa_store.mvcc.messages import KeptRecord, Record
from balsa_store.mvcc.slices import Steps
from balsa_store.mvcc.snapshot import Base, Chunk, Damaged, End, Header, Layout, Log, Mixed
from balsa_store.mvcc.store import MvccStore
from balsa_store.mvcc.txn import Leases

_KEYS_PER_BOUND = 512
_SAMPLES_PER_BOUND = 16

_decode = msgspec.msgpack.Decoder(Chunk).decode


def loading(
    chunks: Iterable[bytes | memoryview], leases: Leases, scratch: ScratchSpace | None = None
) -> Steps[MvccStore]:
    """Build and return a store from a snapshot's chunks, loading one at each `next`. The lease table restores the
    bindings of keys to leases itself."""
    decoded = _decoded(chunks)
    header = next(decoded)
    if not isinstance(header, Header):
        raise Damaged("the snapshot does not begin with its header")
    if header.format not in (snapshot.ROWS_FORMAT, snapshot.COLUMNS_FORMAT):
        raise Damaged(
            f"the snapshot has format {header.format}; this version reads {snapshot.COLUMNS_FORMAT}"
        )
    chunk = next(decoded)
    layout = Layout(0, [])
    if isinstance(chunk, Layout):
        layout = chunk
        chunk = next(decoded)
    store = _empty_store(header.revision, header.compact_revision, layout.bounds, leases, scratch)
    store.log = RevisionLog(header.base_hash)
    count = 0
    while isinstance(chunk, Base | Log | Mixed):
        count += _load(store, chunk, layout.plain_bytes)
        store.move_some(slices.SLICE_KEYS)
        yield
        chunk = next(decoded)
    if not isinstance(chunk, End) or chunk.records != count:
        raise Damaged("the snapshot's records are not complete")
    if chunk.last_hash != store.log.last_hash:
        raise Damaged("the snapshot's hash does not match its records")
    store.sorting = store.index.sorting()
    return store


def rebuild(
    revision: int, compact_revision: int, base: Iterable[Record], log: Iterable[Record], leases: Leases
) -> MvccStore:
    """Build a store from another program's records. `base` has each key's record that was live before the compact
    revision, and `log` every later change, in order. The records are kept as they are, since no member serves this
    store."""
    older = list(base)
    changes = list(log)
    store = _empty_store(revision, compact_revision, _sampled_bounds(older + changes), leases, None)
    for records in batched(older, snapshot.CHUNK_RECORDS, strict=False):
        store.count(records)
        _add_to_base(store, records)
    for records in batched(changes, snapshot.CHUNK_RECORDS, strict=False):
        store.count(records)
        with _possible_numbers():
            _add_to_log(store, records, rolling_hashes(records, store.log.last_hash))
    return store


def _sampled_bounds(records: Sequence[Record]) -> list[bytes]:
    """Estimate the bounds of an index with these records, from a sample of their keys."""
    draw = Random(0).choices  # noqa: S311  # The same records give the same snapshot.
    sample = draw(records, k=len(records) * _SAMPLES_PER_BOUND // _KEYS_PER_BOUND)
    return sorted({record.key for record in sample})[_SAMPLES_PER_BOUND::_SAMPLES_PER_BOUND]


def _empty_store(
    revision: int, compact_revision: int, bounds: list[bytes], leases: Leases, scratch: ScratchSpace | None
) -> MvccStore:
    if not all(map(lt, bounds, bounds[1:])):
        raise Damaged("the bounds of the snapshot's keys are not in order")
    store = MvccStore(leases, scratch)
    store.revision = revision
    store.compact_revision = compact_revision
    store.index = KeyIndex(bounds)
    return store


def _decoded(chunks: Iterable[bytes | memoryview]) -> Iterator[Chunk]:
    for chunk in chunks:
        try:
            decoded: Chunk = _decode(chunk)
        except msgspec.MsgspecError as error:
            raise Damaged(f"a chunk of the snapshot cannot be read: {error}") from error
        yield decoded
    raise Damaged("the snapshot ends too early")


@contextmanager
def _possible_numbers() -> Iterator[None]:
    try:
        yield
    except struct.error as error:
        raise Damaged("a record of the snapshot has impossible numbers") from error


def _load(store: MvccStore, chunk: Base | Log | Mixed, final_bytes: int) -> int:
    """Add a chunk's records to a store that will have `final_bytes`, and return their number."""
    with _possible_numbers():
        if isinstance(chunk, Mixed):
            kept = _kept_from_mixed(store, chunk, final_bytes)
            hashes = chunk.hashes
        else:
            kept = _kept_from_rows(store, chunk.records)
            hashes = rolling_hashes(chunk.records, store.log.last_hash) if isinstance(chunk, Log) else None
    if hashes is None:
        _add_to_base(store, kept)
    else:
        _add_to_log(store, kept, hashes)
    return len(kept)


def _kept_from_rows(store: MvccStore, records: list[Record]) -> list[KeptRecord]:
    """Count the records, and return them in the form in which the store keeps them."""
    # After a put, equal revisions are one object. That saves a tenth of the memory of a small key.
    for record in records:
        if record.create_revision == record.mod_revision:
            force_setattr(record, "create_revision", record.mod_revision)
    kept = store.all_kept(records)
    store.count(records)
    return kept


def _kept_from_columns(store: MvccStore, columns: Columns, final_bytes: int) -> list[KeptRecord]:
    if not columns.is_consistent:
        raise Damaged("the columns of the snapshot's records do not fit together")
    kept = store.cold.kept_as_block(columns, final_bytes)
    if kept is None:
        return _kept_from_rows(store, columns.records())
    store.count_values(len(kept), columns.payload_bytes)
    return kept


def _kept_from_mixed(store: MvccStore, chunk: Mixed, final_bytes: int) -> list[KeptRecord]:
    small = _kept_from_rows(store, chunk.small)
    large = []
    for columns in chunk.large:
        large += _kept_from_columns(store, columns, final_bytes)
    counts = chunk.is_large.count(False), chunk.is_large.count(True)
    if counts != (len(small), len(large)) or sum(counts) != len(chunk.is_large):
        raise Damaged("the order of a chunk does not fit its records")
    if not (small and large):
        return small or large
    sources = iter(small), iter(large)
    return [next(sources[is_large]) for is_large in chunk.is_large]


def _add_to_base(store: MvccStore, records: Sequence[KeptRecord]) -> None:
    """Add records to the key index, each as the oldest version of its key."""
    if records and len(store.log):
        raise Damaged("the snapshot has older records behind its changes")
    if store.index.insert_new_keys(records):
        raise Damaged("the snapshot holds a key twice that has one record")


def _add_to_log(store: MvccStore, records: Sequence[KeptRecord], hashes: list[int]) -> None:
    """Add changes to the revision log and the key index."""
    for outer in (*records[:1], *records[-1:]):  # The changes are in the order of their revisions.
        if not 0 < outer.mod_revision <= store.revision:
            raise Damaged(f"the snapshot has a change at revision {outer.mod_revision}, beyond its own")
    if len(hashes) != len(records):
        raise Damaged("the snapshot does not have a hash for each change")
    store.log.extend(records, hashes)
    for record in store.index.insert_new_keys(records):
        if record.version == 0 and store.index.at(record.key, record.mod_revision - 1) is None:
            # What this record deleted is compacted; only a watch from the compact revision needs the deletion.
            if record.mod_revision > store.compact_revision:
                raise Damaged(f"the snapshot deletes a key at revision {record.mod_revision} that never was")
            store.count([record], -1)
            continue
        try:
            store.index.insert(record)
        except (AssertionError, ValueError) as error:
            raise Damaged(f"the snapshot contradicts itself at revision {record.mod_revision}") from error
