"""A snapshot in columns loads as the same store as one in rows, wherever the writer and the loader keep values."""

import os
import random

import msgspec
import pytest

from balsa_base.program import scratch
from balsa_store.lease.table import LeaseTable
from balsa_store.mvcc import cold, columns, compression, snapshot
from balsa_store.mvcc.cold import ColdRecord
from balsa_store.mvcc.columns import Columns
from balsa_store.mvcc.loader import loading, rebuild
from balsa_store.mvcc.messages import CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, Record
from balsa_store.mvcc.slices import finished
from balsa_store.mvcc.snapshot import MvccView
from balsa_store.mvcc.store import MvccStore
from tests.store import scratch_files
from tests.store.mvcc.cold_support import fill, release
from tests.store.scratch_files import Ended, flip_bit, open_files

space = scratch_files.space
ALL = RangeRequest(b"\0", b"\0")


@pytest.fixture(autouse=True)
def small_bounds(space, monkeypatch):
    monkeypatch.setattr(snapshot, "CHUNK_RECORDS", 25)
    monkeypatch.setattr(columns, "MAX_RECORDS", 10)
    monkeypatch.setattr(cold, "_READ_TOGETHER_FROM", 3)


def in_rows(store):
    return list(MvccView(store).chunks())


def reloaded(store, space):
    return finished(loading(MvccView(store, has_columns=True).chunks(), LeaseTable(), space))


def change(store, seed):
    draw = random.Random(seed)
    for number in range(300):
        key = b"k%03d" % (number if seed % 2 else draw.randrange(200))
        value = draw.choice([b"", bytes(63), bytes(64), bytes(900), *[draw.randbytes(100)] * 12])
        store.put(PutRequest(key, value, draw.choice([0, -7])))
        if number % 40 == 39:
            store.delete_range(DeleteRangeRequest(key, b"k%03d" % (int(key[1:]) + 3)))


@pytest.mark.parametrize("room", ["enough", "none", "for some writes"])
@pytest.mark.parametrize("writer", ["in memory", "in files", "compressed"])
@pytest.mark.parametrize(("seed", "compacted"), [(0, 0), (1, 0), (2, 200), (3, 200)])
def test_the_loaded_store_is_the_same(space, monkeypatch, seed, compacted, writer, room):
    if writer == "compressed":
        monkeypatch.setattr(compression, "SMALL_STORE_BYTES", 0)
    store = MvccStore(LeaseTable(), None if writer == "in memory" else space)
    store.leases.grant(-7, 60)
    change(store, seed)
    if compacted:
        store.compact(CompactionRequest(compacted))
    release(store)
    draw = random.Random(seed)
    write = os.pwrite
    if room == "none":
        monkeypatch.setattr(scratch, "SPARE_BYTES", 2**62)
    elif room == "for some writes":
        monkeypatch.setattr(os, "pwrite", lambda *call: write(*call) if draw.random() < 0.8 else 0)
    first = reloaded(store, space)
    for loaded in (reloaded(first, space), first):  # The second snapshot copies blocks that begin anywhere.
        assert loaded.range(ALL) == store.range(ALL)
        assert in_rows(loaded) == in_rows(store)
        assert loaded.hash_at(250) == store.hash_at(250)
        assert loaded.size_bytes == store.size_bytes
        assert loaded.plain_bytes == store.plain_bytes


def test_a_large_store_has_its_values_in_files_from_the_first_chunk(space):
    fill(store := MvccStore(LeaseTable()), 100)
    loaded = reloaded(store, space)
    assert set(map(type, loaded.log.slice(0, 100))) == {ColdRecord}
    assert not loaded.cold.may_take_older


def test_a_small_store_is_loaded_into_memory(space):
    fill(store := MvccStore(LeaseTable()), 3)
    assert set(map(type, reloaded(store, space).log.slice(0, 3))) == {Record}
    assert space.files == 0


def test_a_block_is_copied_and_not_converted(space, monkeypatch):
    fill(store := MvccStore(LeaseTable()), 100)
    loaded = reloaded(store, space)
    monkeypatch.setattr(Columns, "from_records", None)
    assert in_rows(reloaded(loaded, space)) == in_rows(store)


def test_a_damaged_value_never_reaches_a_snapshot(space, tmp_path):
    fill(store := MvccStore(LeaseTable()), 100)
    loaded = reloaded(store, space)
    flip_bit(next(open_files(tmp_path)), 2500)
    with pytest.raises(Ended, match="checksum"):
        list(MvccView(loaded, has_columns=True).chunks())


def test_every_chunk_is_bounded(monkeypatch):
    keys = [b"%0200d" % number for number in range(20_000)]
    store = rebuild(9, 9, [Record(key, bytes(1000), 2, 2, 1) for key in keys], [], LeaseTable())
    assert sum(map(len, store.index.bounds())) > 5000
    monkeypatch.setattr(snapshot, "CHUNK_BYTES", 5000)
    chunks = list(MvccView(store, has_columns=True).chunks())
    assert max(map(len, chunks)) < 5100
    assert msgspec.msgpack.decode(chunks[1])[2], "some bounds are left"


def test_the_keys_are_sorted_in_the_background_after_a_load():
    records = [Record(b"%05d" % (number * 7919 % 20_000), b"", 2, 2, 1) for number in range(20_000)]
    loaded = reloaded(rebuild(2, 0, [], records, LeaseTable()), None)
    leaves = loaded.index._live._keys
    assert any(keys != sorted(keys) for keys in leaves)
    assert loaded.release_some(1)
    assert any(keys != sorted(keys) for keys in leaves), "one step has sorted all of them"
    release(loaded)
    assert all(keys == sorted(keys) for keys in leaves)


def test_compacted_keys_are_in_columns_too():
    fill(store := MvccStore(LeaseTable()), 100)
    store.compact(CompactionRequest(store.revision))
    release(store)
    tags = {msgspec.msgpack.decode(chunk)[0] for chunk in MvccView(store, has_columns=True).chunks()}
    assert tags == {"header", "layout", "mixed", "end"}
