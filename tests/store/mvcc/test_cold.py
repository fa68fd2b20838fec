"""A store that keeps its values in files answers, hashes and snapshots as one that does not."""

import errno
import os
import random
import tracemalloc
from pathlib import Path

import pytest

from balsa_base.program import scratch
from balsa_base.program.scratch import ScratchSpace
from balsa_store.lease.table import LeaseTable
from balsa_store.mvcc import cold, columns, compression, repacking, slices, snapshot
from balsa_store.mvcc.cold import ColdRecord
from balsa_store.mvcc.loader import loading
from balsa_store.mvcc.messages import (
    CompactionRequest,
    CompressedRecord,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    Record,
)
from balsa_store.mvcc.slices import finished
from balsa_store.mvcc.snapshot import MvccView
from balsa_store.mvcc.store import MvccStore
from tests.store import scratch_files
from tests.store.mvcc.cold_support import fill, release
from tests.store.mvcc.compression_support import ALL, history, value
from tests.store.scratch_files import FILE_BYTES, Ended, flip_bit, open_files, tend
from tests.support.tiers import later_cases_slow

space = scratch_files.space


def forms(store: MvccStore) -> set[type]:
    live = map(store.index.current, store.index.live_keys(b"\0", b"\0"))
    return set(map(type, (*live, *store.log.slice(0, len(store.log)))))


@pytest.mark.parametrize("compresses", [False, True])
def test_nothing_tells_that_values_are_in_files(space: ScratchSpace, monkeypatch, compresses: bool) -> None:
    plain = MvccStore(LeaseTable())
    expected = history(plain)
    chunks = list(MvccView(plain).chunks())
    if compresses:
        monkeypatch.setattr(compression, "SMALL_STORE_BYTES", 0)
        monkeypatch.setattr(compression, "DICTIONARY_COST", 0.2)
    store = MvccStore(LeaseTable(), space)
    assert history(store) == expected
    loaded = finished(loading(chunks, LeaseTable(), space))
    assert list(MvccView(loaded).chunks()) == chunks
    assert (loaded.size_bytes, loaded.hash_at(0)) == (plain.size_bytes, plain.hash_at(0))
    assert ColdRecord in forms(store) & forms(loaded)


def test_a_value_that_is_compressed_in_memory_has_its_plain_size(monkeypatch) -> None:
    monkeypatch.setattr(compression, "SMALL_STORE_BYTES", 0)
    monkeypatch.setattr(compression, "DICTIONARY_COST", 0.2)
    store = MvccStore(LeaseTable())
    history(store)
    records = store.log.slice(0, len(store.log))
    assert CompressedRecord in set(map(type, records))
    assert cold.value_sizes(records) == [len(record.plain().value) for record in records]


@pytest.mark.costly
@pytest.mark.parametrize("seed", later_cases_slow(range(20), 4))
def test_through_moves_compactions_and_a_disk_that_fails(space: ScratchSpace, monkeypatch, seed: int) -> None:
    monkeypatch.setattr(compression, "SMALL_STORE_BYTES", 0)
    monkeypatch.setattr(compression, "DICTIONARY_COST", 0.2)
    draw = random.Random(seed)
    write = os.pwrite
    monkeypatch.setattr(os, "pwrite", lambda *call: write(*call) if draw.random() < 0.9 else 0)
    stores = plain, store = MvccStore(LeaseTable()), MvccStore(LeaseTable(), space)
    for held in stores:
        held.leases.grant(-7, 60)
    for step in range(300):
        key = b"k%02d" % draw.randrange(30)
        past = draw.randint(plain.compact_revision, plain.revision)
        content = draw.choice([b"small", draw.randbytes(draw.randrange(3000)), value(draw, step // 9)])
        put = PutRequest(key, content, draw.choice([0, -7]), prev_kv=True)
        assert store.put(put) == plain.put(put)
        if step % 7 == 0:
            deletion = DeleteRangeRequest(b"k%02d" % draw.randrange(30), key, prev_kv=True)
            assert store.delete_range(deletion) == plain.delete_range(deletion)
        for held in stores:
            if step % 11 == 0 and past > held.compact_revision:
                held.compact(CompactionRequest(past))
        store.release_some(3)
        read = RangeRequest(**ALL, revision=past, keys_only=step % 3 == 0)
        assert store.range(read) == plain.range(read)
        assert store.history(past, 20) == plain.history(past, 20)
    for held in stores:
        release(held)
    assert list(MvccView(store).chunks()) == list(MvccView(plain).chunks())
    assert (store.size_bytes, store.plain_bytes) == (plain.size_bytes, plain.plain_bytes)


@pytest.mark.parametrize("room", ["enough", "none", "for some writes"])
@pytest.mark.parametrize("compacted", [0, 300])
def test_a_snapshot_is_loaded_into_files(space: ScratchSpace, monkeypatch, compacted: int, room: str) -> None:
    draw = random.Random(1)
    write = os.pwrite
    plain = MvccStore(LeaseTable())
    for number in range(600):
        plain.put(PutRequest(b"k%03d" % (number % 500), draw.randbytes(draw.randrange(64, 200))))
    if compacted:
        plain.compact(CompactionRequest(compacted))
        release(plain)
    monkeypatch.setattr(snapshot, "CHUNK_RECORDS", 25)
    monkeypatch.setattr(columns, "MAX_RECORDS", 10)
    if room == "none":
        monkeypatch.setattr(scratch, "SPARE_BYTES", 2**62)
    elif room == "for some writes":
        monkeypatch.setattr(os, "pwrite", lambda *call: write(*call) if draw.random() < 0.8 else 0)
    chunks = list(MvccView(plain).chunks())
    loaded = finished(loading(chunks, LeaseTable(), space))
    assert list(MvccView(loaded).chunks()) == chunks
    assert (ColdRecord if room != "none" else Record) in forms(loaded)
    assert room != "enough" or forms(loaded) == {ColdRecord}


def test_a_small_store_makes_no_file(space: ScratchSpace) -> None:
    fill(store := MvccStore(LeaseTable(), space), 6)
    release(store)
    assert (forms(store), space.files) == ({Record}, 0)


def test_what_a_store_held_while_it_was_small_follows_into_files(space: ScratchSpace) -> None:
    fill(store := MvccStore(LeaseTable(), space), 5)
    store.compact(CompactionRequest(4))
    release(store)
    view = MvccView(store)
    expected = list(MvccView(store).chunks())
    fill(store, 20, first=5)
    assert forms(store) == {Record, ColdRecord}
    release(store)
    assert forms(store) == {ColdRecord}
    assert list(view.chunks()) == expected


def test_a_step_of_moving_is_bounded_in_bytes(space: ScratchSpace, monkeypatch) -> None:
    monkeypatch.setattr(repacking, "STEP_BYTES", 2000)
    fill(store := MvccStore(LeaseTable(), space), 20)
    assert store.move_some(1000)
    assert [type(record) for record in store.log.slice(0, 3)] == [ColdRecord, ColdRecord, Record]


def test_without_room_values_stay_in_memory_until_there_is_some(space: ScratchSpace, monkeypatch) -> None:
    store = MvccStore(LeaseTable(), space)
    monkeypatch.setattr(scratch, "SPARE_BYTES", 2**62)
    fill(store, 50)
    release(store)
    assert (forms(store), space.files) == ({Record}, 0)
    monkeypatch.setattr(scratch, "SPARE_BYTES", 0)
    fill(store, 20, first=50)
    release(store)
    assert forms(store) == {ColdRecord}


def test_a_full_disk_loses_no_value(space: ScratchSpace, monkeypatch) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.ENOSPC, "full")

    fill(plain := MvccStore(LeaseTable()), 80)
    fill(store := MvccStore(LeaseTable(), space), 30)
    monkeypatch.setattr(os, "pwrite", refuse)
    fill(store, 50, first=30)
    release(store)
    assert store.range(RangeRequest(**ALL)) == plain.range(RangeRequest(**ALL))


def test_the_few_records_that_a_compaction_leaves_do_not_keep_their_files(space: ScratchSpace) -> None:
    store = MvccStore(LeaseTable(), space)
    draw = random.Random(1)
    for step in range(600):
        store.put(PutRequest(b"passing" if step % 10 else b"k%03d" % step, draw.randbytes(1000)))
    store.take_events()
    before = store.range(RangeRequest(**ALL))
    files = space.files
    store.compact(CompactionRequest(store.revision))
    release(store)
    tend(space)
    assert files > 40
    assert space.files <= store.plain_bytes // FILE_BYTES + 3
    assert (store.range(RangeRequest(**ALL)), forms(store)) == (before, {ColdRecord})


def test_a_record_that_a_watcher_holds_outlives_its_store(space: ScratchSpace) -> None:
    fill(store := MvccStore(LeaseTable(), space), 100)
    held = store.index.current(b"k00050")
    while store.dismantle(8):
        pass
    del store
    tend(space)
    assert (space.files, held.value) == (1, random.Random(50).randbytes(1000))


@pytest.mark.parametrize(
    "use",
    [
        lambda store: store.range(RangeRequest(**ALL)),
        lambda store: store.history(1, 100),
        lambda store: list(MvccView(store).chunks()),
        lambda store: store.put(PutRequest(b"k00007", ignore_value=True)),
    ],
    ids=["a read", "a watch", "a snapshot", "a write"],
)
def test_a_damaged_value_is_never_used(space: ScratchSpace, tmp_path: Path, use) -> None:
    fill(store := MvccStore(LeaseTable(), space), 12)
    flip_bit(*open_files(tmp_path), 500)
    with pytest.raises(Ended):
        use(store)


@pytest.mark.integration
def test_a_key_takes_less_than_250_bytes_of_memory(space: ScratchSpace, monkeypatch) -> None:
    monkeypatch.setattr(scratch, "FILE_BYTES", 2**25)
    monkeypatch.setattr(cold, "BLOCK_BYTES", 2**16)
    store = MvccStore(LeaseTable(), space)
    count = 5000
    tracemalloc.start()
    try:
        for number in range(count):
            store.put(PutRequest(b"k%05d" % number, os.urandom(500)))
            store.take_events()
        used_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used_bytes / count < 250


@pytest.fixture
def read_sizes(monkeypatch) -> list[int]:
    sizes = []
    pread = os.pread
    monkeypatch.setattr(os, "pread", lambda file, size, at: sizes.append(size) or pread(file, size, at))
    return sizes


def test_values_of_every_form_are_read_together(space: ScratchSpace, monkeypatch) -> None:
    monkeypatch.setattr(scratch, "LARGE_STATE_BYTES", 0)
    monkeypatch.setattr(compression, "SMALL_STORE_BYTES", 0)
    store = MvccStore(LeaseTable(), space)
    # The long values are compressed, the short ones stay in memory, and the last block is not written yet.
    values = [bytes([number]) * size for number in range(30) for size in (1000, 100, 10)]
    for number, content in enumerate(values):
        store.put(PutRequest(b"k%02d" % number, content))
    assert [record.value for record in store.range(RangeRequest(b"k", b"l")).kvs] == values


def test_a_large_block_is_not_read_for_two_small_values(space: ScratchSpace, monkeypatch, read_sizes) -> None:
    monkeypatch.setattr(scratch, "LARGE_STATE_BYTES", 0)
    store = MvccStore(LeaseTable(), space)
    for key, size in ((b"a", 100), (b"b", 100), (b"c", 50_000)):
        store.put(PutRequest(key, key * size))
    monkeypatch.setattr(cold, "_READ_TOGETHER_FROM", 2)
    cold.plain(store.index.all_current([b"a", b"b"]))
    assert read_sizes == [100, 100]


@pytest.mark.parametrize("is_lazy", [False, True])
def test_only_a_lazy_answer_leaves_its_values_unread(space, monkeypatch, read_sizes, is_lazy: bool) -> None:
    monkeypatch.setattr(slices, "SLICE_KEYS", 10)
    fill(store := MvccStore(LeaseTable(), space), 40)
    slices.finished(store.reading(RangeRequest(b"k", b"l"), is_lazy))
    assert (read_sizes == []) is is_lazy


@pytest.mark.parametrize(("margin_bytes", "is_large"), [(0, True), (1, False)])
def test_a_store_is_large_from_the_bound_on(monkeypatch, margin_bytes: int, is_large: bool) -> None:
    fill(store := MvccStore(LeaseTable()), 3)
    monkeypatch.setattr(scratch, "LARGE_STATE_BYTES", store.plain_bytes + margin_bytes)
    assert store.is_large is is_large
