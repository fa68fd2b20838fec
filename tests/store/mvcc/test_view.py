"""A snapshot's view holds its records, and cuts them into chunks; a store that is replaced is taken apart."""

import msgspec
import pytest

from balsa_store.lease.table import LeaseTable
from balsa_store.mvcc import snapshot
from balsa_store.mvcc.loader import loading, rebuild
from balsa_store.mvcc.messages import CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, Record
from balsa_store.mvcc.sizes import RECORD_OVERHEAD_BYTES
from balsa_store.mvcc.slices import finished
from balsa_store.mvcc.snapshot import MvccView
from balsa_store.mvcc.store import MvccStore

ALL = RangeRequest(b"\0", b"\0")


def filled(*keys, value=b"v"):
    store = MvccStore(LeaseTable())
    for key in keys:
        store.put(PutRequest(key, value))
    return store


def release(store):
    store.compact(CompactionRequest(store.revision))
    while store.release_some(2):
        pass


def kinds(store):
    return " ".join(msgspec.msgpack.decode(chunk)[0] for chunk in MvccView(store).chunks())


def test_a_snapshot_has_only_the_parts_that_it_needs():
    assert (kinds(filled()), kinds(filled(b"a"))) == ("header end", "header log end")


def test_keys_that_are_older_than_the_log_fill_as_many_chunks_as_they_need(monkeypatch):
    monkeypatch.setattr(snapshot, "CHUNK_RECORDS", 2)
    release(store := filled(b"a", b"b", b"c", b"d", b"e", b"f"))
    assert finished(loading(MvccView(store).chunks(), LeaseTable())).range(ALL) == store.range(ALL)


def test_keys_that_are_newer_than_the_log_are_scanned_in_steps_too(monkeypatch):
    """The member serves its clients only between two chunks."""
    monkeypatch.setattr(snapshot, "CHUNK_RECORDS", 2)
    release(store := filled(b"a"))
    for key in (b"b", b"c", b"d", b"e", b"f"):
        store.put(PutRequest(key, b"v"))
    assert kinds(store).split().count("base") >= 3


@pytest.mark.parametrize(("room_bytes", "counts"), [(0, [2, 1]), (-1, [1, 1, 1]), (-400, [1, 1, 1])])
def test_a_chunk_ends_before_the_record_that_does_not_fit(monkeypatch, room_bytes, counts):
    monkeypatch.setattr(snapshot, "CHUNK_BYTES", 2 * (1 + RECORD_OVERHEAD_BYTES + 100) + room_bytes)
    _, *chunks, _ = MvccView(filled(b"a", b"b", b"c", value=bytes(100))).chunks()
    assert [len(msgspec.msgpack.decode(chunk)[1]) for chunk in chunks] == counts


def test_nothing_is_released_until_the_last_view_is_closed():
    store = filled(b"a", b"a", b"a")
    expected = list(MvccView(store).chunks())
    first = MvccView(store)
    second = MvccView(store)
    first.close()
    first.close()
    release(store)
    assert store.is_in_use
    assert list(second.chunks()) == expected
    assert (store.is_in_use, store.release_some(2)) == (False, True)


def test_a_store_is_rebuilt_from_records_and_compacted_beyond_the_last_one():
    old = Record(b"a", b"old", 2, 2, 1)
    new = Record(b"a", b"new", 2, 4, 2)
    store = rebuild(100, 3, [old], [new], LeaseTable())
    assert (store.range(RangeRequest(b"a", revision=3)).kvs, store.history(3, 10)) == ([old], [new])
    release(store)
    assert (store.range(ALL).kvs, len(store.log)) == ([new], 0)


def test_a_revision_that_is_longer_than_a_step_is_freed_whole():
    store = filled(b"a", b"b", b"c", b"d", b"e")
    store.delete_range(DeleteRangeRequest(b"a", b"z"))
    store.put(PutRequest(b"z"))
    release(store)
    assert (store.size_bytes, len(store.log), store._to_free) == (1 + RECORD_OVERHEAD_BYTES, 1, [])


@pytest.mark.parametrize("keys", [b"aaaaa", b"abcde"], ids=["a long log", "many keys"])
def test_a_store_is_taken_apart_until_nothing_is_left(keys):
    store = filled(*(bytes([key]) for key in keys))
    if len(store.index) > 1:
        release(store)
    assert [store.dismantle(2) for _ in range(3)] == [True, True, False]


def test_a_compaction_at_a_deletion_frees_keys_that_are_older_than_the_last_compaction():
    store = filled(b"a", b"b", b"c", b"d", b"e")
    release(store)
    store.delete_range(DeleteRangeRequest(b"a", b"z"))
    release(store)
    assert store.size_bytes == 0
    assert len(store.history(store.revision, 10)) == 5, "a watch can still start at the deletion"


def test_a_compaction_at_a_revision_without_changes_empties_the_log() -> None:
    store = MvccStore(LeaseTable())
    store.put(PutRequest(b"key"))
    store.revision = 10  # A restore can raise the revision like this.
    for revision in (2, 10):
        store.compact(CompactionRequest(revision))
        while store.release_some(100):
            pass
    assert not store.log.slice(0, 1)


def test_a_loaded_record_holds_its_revision_once():
    store = filled()
    store.revision = 1000  # Python shares only small numbers by itself.
    store.put(PutRequest(b"key"))
    record = finished(loading(MvccView(store).chunks(), LeaseTable())).index.current(b"key")
    assert record.create_revision is record.mod_revision
