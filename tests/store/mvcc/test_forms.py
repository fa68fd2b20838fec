"""When a value is held plain, compressed or in a file. Whichever it is, it reads the same."""

import os

import pytest

from balsa_base.program import scratch
from balsa_store.lease.table import LeaseTable
from balsa_store.mvcc import cold, columns, compression, repacking, slices
from balsa_store.mvcc.cold import SMALL_VALUE_BYTES, ColdRecord, ColdValues
from balsa_store.mvcc.compression import Compression
from balsa_store.mvcc.index import KeyIndex
from balsa_store.mvcc.log import RevisionLog
from balsa_store.mvcc.messages import CompactionRequest, CompressedRecord, Record
from balsa_store.mvcc.sizes import MEMORY_OVERHEAD_BYTES
from balsa_store.mvcc.store import MvccStore
from tests.store import scratch_files
from tests.store.mvcc.cold_support import fill, release

space = scratch_files.space
LARGE = 2**26


def record(size_bytes=100, revision=2):
    return Record(b"%d" % revision, bytes(size_bytes), revision, revision, 1)


def one_by_one(values, records, store_bytes=LARGE):
    return [values.kept(record, store_bytes) for record in records]


def together(values, records, store_bytes=LARGE):
    return values.all_kept(records, store_bytes)


def is_written(kept):
    return kept.block.offset is not None


both_ways = pytest.mark.parametrize("keep", [one_by_one, together])


@both_ways
@pytest.mark.parametrize(("smaller_store", "smaller_value"), [(0, 0), (1, 0), (0, 1)])
def test_a_value_goes_to_a_file_unless_it_or_the_store_is_small(space, keep, smaller_store, smaller_value):
    values = ColdValues(space)
    plain = record(SMALL_VALUE_BYTES - smaller_value)
    (kept,) = keep(values, [plain], scratch.LARGE_STATE_BYTES - smaller_store)
    is_cold = not (smaller_store or smaller_value)
    assert (type(kept) is ColdRecord, values.has_file, kept.plain()) == (is_cold, is_cold, plain)


def test_a_large_store_puts_even_the_smallest_such_value_in_a_file(space):
    store = MvccStore(LeaseTable(), space)
    plain = record(SMALL_VALUE_BYTES)
    store.plain_bytes = LARGE
    assert [type(store.kept(plain)), *map(type, store.all_kept([plain]))] == [ColdRecord] * 2


def test_the_values_of_a_snapshot_are_written_at_once_and_others_when_their_block_is_full(space, monkeypatch):
    monkeypatch.setattr(cold, "BLOCK_BYTES", 200)
    values = ColdValues(space)
    (waiting,), (loaded,) = one_by_one(values, [record()]), together(values, [record(SMALL_VALUE_BYTES)])
    assert (is_written(waiting), is_written(loaded)) == (False, True)
    one_by_one(values, [record()])
    assert (is_written(waiting), values.may_take_older) == (True, False)


def test_a_block_is_full_at_a_number_of_values_too(space, monkeypatch):
    monkeypatch.setattr(columns, "MAX_RECORDS", 2)
    assert [*map(is_written, one_by_one(ColdValues(space), [record()] * 3))] == [True, True, False]


@both_ways
def test_a_full_file_is_finished_and_too_many_for_the_store_are_wasteful(space, monkeypatch, keep):
    size_bytes = 1 + 100 + MEMORY_OVERHEAD_BYTES
    monkeypatch.setattr(scratch, "FILE_BYTES", 2 * size_bytes)
    values = ColdValues(space)
    kept = [kept for _ in range(5) for kept in keep(values, [record()])]
    assert (space.files, all(map(is_written, kept[:4]))) == (3, True)
    assert (values.is_wasteful(size_bytes), values.is_wasteful(size_bytes - 1)) == (False, True)


@both_ways
def test_compressed_values_stay_so_in_their_file_and_share_a_block(space, keep):
    compressor = Compression()
    records = [compressor.kept(record(1000), LARGE) for _ in range(2)]
    first, second = keep(ColdValues(space), records)
    assert (first.block.values, second.plain()) == ([record.packed for record in records], record(1000))


def test_the_values_of_a_snapshot_are_compressed_unless_they_go_to_a_file(space):
    in_memory = MvccStore(LeaseTable())
    in_files = MvccStore(LeaseTable(), space)
    in_memory.plain_bytes = in_files.plain_bytes = LARGE
    in_files.kept(record())
    assert type(in_memory.all_kept([record(1000)])[0]) is CompressedRecord
    assert in_files.all_kept([record(1000)])[0].block.decompress is None


def test_after_values_that_did_not_compress_the_next_is_not_tried():
    compressor = Compression()
    noise = Record(b"k", os.urandom(1000), 2, 2, 1)
    kept = [compressor.kept(value, LARGE) for value in (noise, noise, record(1000), record(1000))]
    assert [*map(type, kept)] == [Record, Record, Record, CompressedRecord]


def test_a_value_that_shrinks_just_enough_is_compressed_and_one_dictionary_is_no_waste(monkeypatch):
    monkeypatch.setattr(compression, "MOST_SHARE", len(Compression().kept(record(1024), LARGE).packed) / 1024)
    assert type(Compression().kept(record(1024), LARGE)) is CompressedRecord
    assert not Compression().is_wasteful(0)


def test_a_compaction_without_waste_moves_no_value(space):
    fill(store := MvccStore(LeaseTable(), space), 20)
    release(store)
    kept = store.index.current(b"k00010")
    store.compact(CompactionRequest(store.revision))
    release(store)
    assert store.index.current(b"k00010") is kept


def test_a_step_handles_as_many_records_as_it_is_told():
    work = iter([1, 2, 3])
    assert (repacking.do_some(work, 2), list(work)) == (True, [3])


def test_repacking_leaves_plain_records_alone():
    (index := KeyIndex()).insert(plain := record(1000))
    list(repacking.repacking(index, 3, lambda value: Compression().kept(value, LARGE)))
    assert index.current(plain.key) is plain


@pytest.mark.parametrize("compacted", ["before the start", "meanwhile"])
def test_records_that_the_log_no_longer_has_are_moved_too(space, monkeypatch, compacted):
    monkeypatch.setattr(slices, "SLICE_KEYS", 2)
    index = KeyIndex()
    log = RevisionLog()
    values = ColdValues(space)
    index.insert_new_keys(records := [record(revision=revision) for revision in range(2, 8)])
    for kept in records if compacted == "meanwhile" else ():
        log.append(kept)
    work = repacking.moving(index, log, 0 if log else 8, lambda value: values.kept(value, LARGE))
    next(work)
    log.drop_first(len(log))
    list(work)
    assert {type(index.current(record.key)) for record in records} == {ColdRecord}
