"""The values of a large answer are read once, when they are sent."""

import pytest

from balsa_store.lease.table import LeaseTable
from balsa_store.mvcc import cold, query, slices
from balsa_store.mvcc.messages import RangeRequest
from balsa_store.mvcc.slices import finished
from balsa_store.mvcc.store import MvccStore
from tests.store.mvcc.cold_support import fill


def answer(keys: int, keys_only: bool = False):
    """Each value has 1,000 bytes."""
    fill(store := MvccStore(LeaseTable()), keys)
    return finished(store.reading(RangeRequest(b"\0", b"\0", keys_only=keys_only), is_lazy=True)).kvs


@pytest.mark.parametrize(
    ("keys", "slice_bytes", "keys_only", "is_lazy"),
    [(2, 1999, False, True), (2, 2000, False, False), (2, 1999, True, False), (1, 999, False, False)],
)
def test_several_values_beyond_a_slice_are_lazy(monkeypatch, keys, slice_bytes, keys_only, is_lazy):
    monkeypatch.setattr(slices, "SLICE_BYTES", slice_bytes)
    assert isinstance(answer(keys, keys_only), list) is not is_lazy


def test_dividing_a_lazy_answer_reads_each_value_once(monkeypatch):
    read = []
    monkeypatch.setattr(slices, "SLICE_BYTES", 1)
    monkeypatch.setattr(query, "plain", lambda records: read.extend(records) or cold.plain(records))
    records = answer(5)
    assert read == []
    assert [len(part) for part in query.in_slices(records, 10, 2000)] == [2, 2, 1]
    assert len(read) == 5
