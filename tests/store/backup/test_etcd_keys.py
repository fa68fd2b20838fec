"""The bucket of keys is what protobuf's own library reads and writes, and takes more room than the quota counts."""

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from balsa_base.encodings.protobuf import Malformed
from balsa_store.backup import etcd_keys
from balsa_store.lease.table import LeaseTable
from balsa_store.mvcc import snapshot
from balsa_store.mvcc.loader import loading, rebuild
from balsa_store.mvcc.messages import (
    CompactionRequest,
    DeleteRangeRequest,
    PutRequest,
    Record,
    RequestOp,
    TxnRequest,
)
from balsa_store.mvcc.slices import finished
from balsa_store.mvcc.snapshot import Damaged, MvccView
from balsa_store.mvcc.store import MvccStore
from tests.store.backup.etcd_buckets_support import entries_of, record, revision

KEYS = st.sampled_from([b"a", b"b", b"c", b"d", b"e", b"k" * 127, b"k" * 128])
VALUES = st.none() | st.sampled_from([b"", b"0", b"v" * 127, b"v" * 128, b"v" * 20_000])  # None deletes
CHANGES = st.dictionaries(KEYS, st.tuples(VALUES, st.sampled_from([0, 0, 7, -7])), min_size=1)


def store_after(first_revision: int, changes: list[dict], kept: int) -> MvccStore:
    store = MvccStore(leases := LeaseTable())
    leases.grant(7, 60)
    leases.grant(-7, 60)
    store.revision = first_revision
    for change in changes:
        operations = [
            RequestOp(request_delete_range=DeleteRangeRequest(key))
            if value is None
            else RequestOp(request_put=PutRequest(key, value, lease))
            for key, (value, lease) in change.items()
        ]
        store.txn(TxnRequest(success=operations))
    store.compact(CompactionRequest(max(1, store.revision - kept)))
    while store.release_some(100):
        pass
    return store


STORES = st.builds(
    store_after, st.sampled_from([1, 125, 2**14 - 3, 2**62]), st.lists(CHANGES), st.integers(0, 9)
)


@pytest.mark.integration
@settings(max_examples=150, deadline=None)
@given(STORES, st.sampled_from([1, 250, 32768]), st.sampled_from([2, 2000]))
def test_any_store_has_the_entries_that_etcd_would_write(store, leaf_bytes, chunk_records):
    view = MvccView(store)
    older = sorted((kept for piece in view.base() for kept in piece), key=lambda kept: kept.mod_revision)
    records = [*older, *(kept for piece in view.log() for kept in piece)]
    expected = []
    for number, kept in enumerate(records):
        name = revision(
            kept.mod_revision, sum(it.mod_revision == kept.mod_revision for it in records[:number])
        )
        if kept.version:
            expected.append((name, record(*msgspec.structs.astuple(kept)[:5], lease=kept.lease)))
        else:
            expected.append((name + b"t", record(kept.key, b"", 0, 0, 0)))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(etcd_keys, "NODE_BYTES", leaf_bytes)
        patch.setattr(etcd_keys, "_SAMPLES_PER_RUN", 1)
        patch.setattr(snapshot, "CHUNK_RECORDS", chunk_records)
        assert entries_of(etcd_keys.key_leaves(view)) == expected
    assert list(etcd_keys.records(expected)) == records
    assert store.size_bytes <= sum(16 + len(name) + len(data) for name, data in expected)


@pytest.mark.integration
@settings(max_examples=150, deadline=None)
@given(STORES)
def test_a_loaded_store_has_the_same_keys_and_sizes(store):
    loaded = finished(loading(MvccView(store).chunks(), LeaseTable()))
    assert list(MvccView(loaded).chunks()) == list(MvccView(store).chunks())
    assert loaded.index.first_current(b"", b"\0", 9) == store.index.first_current(b"", b"\0", 9)
    assert (loaded.size_bytes, loaded.plain_bytes) == (store.size_bytes, store.plain_bytes)


@pytest.mark.parametrize("value", [b"", b"0123456789"])
def test_deleting_all_keys_adds_less_than_half_to_the_usage(value):
    store = MvccStore(LeaseTable())
    for number in range(100):
        store.put(PutRequest(b"/a/rather/long/key/%08d" % number, value))
    before_bytes = store.size_bytes
    store.delete_range(DeleteRangeRequest(b"/a/rather/long/key/00000000"))
    store.delete_range(DeleteRangeRequest(b"/", b"0"))
    assert before_bytes < store.size_bytes < 1.5 * before_bytes


@pytest.mark.parametrize("version", [127, 128, 2**62])
def test_a_leaf_has_room_for_any_version(version):
    store = rebuild(9, 9, [Record(b"key", b"value", 2, 3, version)], [], LeaseTable())
    assert entries_of(etcd_keys.key_leaves(MvccView(store))) == [
        (revision(3), record(b"key", b"value", 2, 3, version))
    ]


def test_fields_in_another_order_are_read_too():
    data = record(b"", b"value", 2, 3, 2) + record(b"key", b"", 0, 0, 0)
    assert list(etcd_keys.records([(revision(3), data)])) == [Record(b"key", b"value", 2, 3, 2)]


def test_an_entry_that_is_cut_off_is_refused():
    data = record(b"key", b"value", 300, 300)
    for size_bytes in set(range(1, len(data))) - {len(data) - len(b"*.value")}:
        with pytest.raises((Damaged, Malformed)):
            list(etcd_keys.records([(revision(300), data[:size_bytes])]))


@pytest.mark.parametrize("fields", [2, 8])
def test_keys_whose_age_follows_a_pattern_are_sorted_in_short_steps(fields):
    base = [
        Record(b"/users/%05d/%d" % (user, field), b"", 2, 2 + field * 20_000 + user, 1)
        for user in range(20_000 // fields)
        for field in range(fields)
    ]
    view = MvccView(rebuild(200_000, 200_000, base, [], LeaseTable()))
    runs = list(etcd_keys._by_revision(view.base()))
    assert sum(map(len, runs)) == 20_000
    assert max(map(len, runs)) < 5000
