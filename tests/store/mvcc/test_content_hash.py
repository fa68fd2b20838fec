"""The hash of a revision's keys depends on them, and on nothing else."""

import pytest

from balsa_store.lease.table import LeaseTable
from balsa_store.mvcc import content_hash, slices
from balsa_store.mvcc.errors import Compacted
from balsa_store.mvcc.loader import rebuild
from balsa_store.mvcc.messages import CompactionRequest, DeleteRangeRequest, PutRequest, Record
from balsa_store.mvcc.store import MvccStore

RECORD = {"key": b"k", "value": b"v", "create_revision": 2, "mod_revision": 4, "version": 2, "lease": 7}


def filled(value: bytes = b"v") -> MvccStore:
    store = MvccStore(LeaseTable())
    for number in (*range(8), 3):
        store.put(PutRequest(b"%d" % number, value))
    store.delete_range(DeleteRangeRequest(b"5"))
    return store


def hash_of(store: MvccStore) -> int:
    return slices.finished(content_hash.hashing(store, store.revision))


def holding(**changes) -> MvccStore:
    return rebuild(9, 9, [Record(**RECORD | changes)], (), LeaseTable())


def test_the_definition_is_that_of_other_releases():
    assert hash_of(holding()) == 0x8178C32C


@pytest.mark.parametrize(
    "change",
    [
        *({name: value + (b"!" if isinstance(value, bytes) else 1)} for name, value in RECORD.items()),
        {"key": b"kv", "value": b""},
    ],
    ids=str,
)
def test_every_part_of_a_record_counts(change):
    assert hash_of(holding(**change)) != hash_of(holding())


def test_neither_compaction_nor_a_restore_changes_it():
    store = filled()
    expected = hash_of(store)
    revision = store.revision
    store.compact(CompactionRequest(revision))
    while store.release_some(2):
        assert hash_of(store) == expected
    live = [store.index.current(key).plain() for key in store.index.live_keys(b"\0", b"\0")]
    restored = rebuild(revision, revision, live, (), LeaseTable())
    assert restored.hash_at(0) != store.hash_at(0)
    assert hash_of(restored) == expected


def test_writes_between_the_slices_do_not_change_it(monkeypatch):
    store = filled()
    expected = hash_of(store)
    monkeypatch.setattr(slices, "SLICE_KEYS", 2)
    work = content_hash.hashing(store, store.revision)
    next(work)
    store.delete_range(DeleteRangeRequest(b"0", b"7"))
    next(work)
    for key in (b"5", b"7", b"new"):
        store.put(PutRequest(key, b"later"))
    assert slices.finished(work) == expected != hash_of(store)


def test_large_values_make_slices_shorter(monkeypatch):
    store = filled(b"x" * 600_000)
    assert len(list(content_hash.hashing(store, store.revision))) == 3
    sliced = hash_of(store)
    monkeypatch.setattr(content_hash, "_SLICE_BYTES", 2**30)
    assert hash_of(store) == sliced


def test_it_gives_up_a_revision_that_is_compacted_meanwhile(monkeypatch):
    monkeypatch.setattr(slices, "SLICE_KEYS", 2)
    store = filled()
    next(work := content_hash.hashing(store, store.revision - 1))
    store.compact(CompactionRequest(store.revision))
    with pytest.raises(Compacted):
        next(work)
