"""Requests for many keys work in slices, and nothing tells that they do."""

from collections.abc import Callable, Iterator
from itertools import product
from pathlib import Path

import pytest

from balsa_store.lease.table import LeaseTable
from balsa_store.mvcc import query, slices
from balsa_store.mvcc.errors import RequestError
from balsa_store.mvcc.loader import loading
from balsa_store.mvcc.messages import (
    CompactionRequest,
    Compare,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from balsa_store.mvcc.slices import Steps, finished
from balsa_store.mvcc.snapshot import MvccView
from balsa_store.mvcc.store import MvccStore
from balsa_store.mvcc.txn import Plan, check_txn, planning
from tests.store.mvcc.slices_support import ALL, each_slice, key
from tests.support.growth import counted_lines

KEYS = 24


@pytest.fixture(autouse=True)
def short_slices(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(slices, "SLICE_KEYS", 4)
    monkeypatch.setattr(query, "UNDO_LIMIT", 4)


def filled(count: int = KEYS) -> MvccStore:
    store = MvccStore(LeaseTable())
    for number in (*range(count), *range(0, count, 5)):
        store.put(PutRequest(key(number * 7 % count), b"%d" % (number % 3)))
    store.delete_range(DeleteRangeRequest(key(3), key(9)))
    return store


def ranges() -> Iterator[RangeRequest]:
    yield RangeRequest(**ALL, count_only=True, revision=12)
    yield RangeRequest(**ALL, keys_only=True)
    yield RangeRequest(**ALL, limit=6)
    yield RangeRequest(key(2), key(20), limit=2, revision=20)
    yield RangeRequest(**ALL, min_mod_revision=9, limit=7)
    for order, target in product(("ASCEND", "DESCEND"), ("KEY", "VALUE", "MOD")):
        yield RangeRequest(**ALL, sort_order=order, sort_target=target)


def disturb(store: MvccStore, step: int) -> None:
    store.put(PutRequest(key(step * 5 % 30), b"later"))
    store.delete_range(DeleteRangeRequest(key(KEYS - 1 - step % KEYS)))
    store.compact(CompactionRequest(store.revision))
    store.release_some(1000)


@pytest.mark.parametrize("request_", list(ranges()))
def test_a_range_is_of_one_revision_whatever_happens_between_its_slices(request_, monkeypatch) -> None:
    store = filled()
    other = filled()
    found = each_slice(store.reading(request_), lambda step: disturb(store, step))
    txn = TxnRequest([Compare("GREATER", "VERSION", **ALL)], [RequestOp(request_range=request_)] * 2)
    nested = TxnRequest(success=[RequestOp(request_txn=txn)])
    in_txn = each_slice(other.reading_txn(nested), lambda step: disturb(other, step))
    monkeypatch.setattr(slices, "SLICE_KEYS", 1000)
    assert found == filled().range(request_)
    assert in_txn == filled().txn(nested)
    assert in_txn.responses[0].responses == [found, found]
    assert store.revision > found.revision, "it had several slices"
    assert store.release_some(1000), "what the read held is released after it"


def test_sorting_keeps_equal_items_in_their_order() -> None:
    items = [(number * 5 % 3, number) for number in range(19)]
    for reverse in (False, True):
        found = finished(slices.sorting(items, lambda item: item[0], reverse))
        assert found == sorted(items, key=lambda item: item[0], reverse=reverse)


def test_a_read_that_is_given_up_holds_nothing() -> None:
    store = filled()
    work = store.reading(RangeRequest(**ALL))
    next(work)
    store.compact(CompactionRequest(store.revision))
    assert (store.is_in_use, store.release_some(1)) == (True, False)
    work.close()
    assert (store.is_in_use, store.release_some(1)) == (False, True)


def test_reads_that_began_after_a_compaction_do_not_delay_it() -> None:
    store = filled()
    store.compact(CompactionRequest(store.revision))
    work = store.reading(RangeRequest(**ALL))
    next(work)
    while store.release_some(5):
        pass
    assert store.log.position(store.compact_revision) == 0
    assert finished(work) == filled().range(RangeRequest(**ALL))


MIXED = TxnRequest(
    [Compare("LESS", "VERSION", **ALL, version=9)],
    [
        RequestOp(request_put=PutRequest(b"a", b"new")),
        RequestOp(request_txn=TxnRequest(success=[RequestOp(request_range=RangeRequest(**ALL))])),
        RequestOp(request_delete_range=DeleteRangeRequest(b"k", b"l", prev_kv=True)),
        RequestOp(request_range=RangeRequest(**ALL)),
    ],
)
WRITES: dict[str, Callable[[MvccStore], Steps]] = {
    "a range": lambda store: store.deleting(DeleteRangeRequest(**ALL, prev_kv=True)),
    "a lease's keys": lambda store: store.deleting_keys([key(n) for n in reversed(range(len(store.index)))]),
    "a transaction": lambda store: store.transacting(MIXED),
}
# As members that know no slices compute them.
HASHES = {
    "a range": 462758746,
    "a lease's keys": 1476817821,
    "a transaction": 1805251723,
}


def seen(store: MvccStore) -> list[object]:
    untouched = Compare("EQUAL", "VERSION", key(0), version=2)
    return [
        store.range(RangeRequest(**ALL)),
        store.range(RangeRequest(**ALL, count_only=True)),
        [store.range(RangeRequest(key_read)) for key_read in (b"a", key(0))],
        finished(store.reading_txn(TxnRequest([untouched]))),
        store.hash_at(0),
        store.history(store.revision - 1, 100),
        store.kept_history(2, 100, key(0)),
    ]


@pytest.mark.parametrize("name", WRITES)
def test_no_read_sees_a_part_of_a_write(name: str, monkeypatch) -> None:
    store = filled()
    views = []
    before = seen(store)
    result = each_slice(WRITES[name](store), lambda _: views.append(seen(store)))
    assert len(views) > 3
    assert all(view == before for view in views)
    assert store.hash_at(0) == HASHES[name]
    monkeypatch.setattr(slices, "SLICE_KEYS", 1000)
    assert result == finished(WRITES[name](filled()))


@pytest.mark.parametrize("target", ["VERSION", "VALUE"])
@pytest.mark.parametrize("span", [(key(0), b""), (key(4), b""), (key(3), key(9)), (key(0), key(99))])
def test_compares_in_slices_decide_as_those_at_once(target, span) -> None:
    store = filled()
    for result, version in product(("EQUAL", "LESS"), (0, 2, 3)):
        txn = TxnRequest([Compare(result, target, *span, version=version, value=b"%d" % version)])
        plan = finished(planning(store.index, store.log, txn, store.revision))
        assert plan.succeeded == Plan(store.index, txn).succeeded
        assert check_txn(TxnRequest(failure=[RequestOp(request_txn=txn)])) == bool(span[1])


@pytest.mark.parametrize(
    "operation",
    [
        RequestOp(request_range=RangeRequest(b"", b"z")),
        RequestOp(request_delete_range=DeleteRangeRequest(b"", b"z")),
        RequestOp(request_txn=TxnRequest([Compare(range_end=b"z")])),
        RequestOp(request_put=PutRequest(b"a", b"value", ignore_value=True)),
        RequestOp(request_put=PutRequest(b"a", lease=1, ignore_lease=True)),
        RequestOp(request_put=PutRequest(b"a", lease=1)),
        RequestOp(request_range=RangeRequest(**ALL, revision=1000)),
    ],
)
def test_a_refused_transaction_has_deleted_no_slice(operation: RequestOp) -> None:
    store = filled()
    with pytest.raises(RequestError):
        store.txn(
            TxnRequest(success=[RequestOp(request_delete_range=DeleteRangeRequest(b"k", b"l")), operation])
        )
    assert (store.log.last_hash, len(store.index)) == (filled().log.last_hash, len(filled().index))


def releasing(store: MvccStore) -> Steps[None]:
    yield from store.deleting(DeleteRangeRequest(**ALL))
    store.put(PutRequest(b"a"))
    store.compact(CompactionRequest(store.revision))
    while store.release_some(4):
        yield


def test_a_snapshot_between_the_slices_of_a_release_is_whole() -> None:
    store = filled()

    def check(_: int) -> None:
        if store.compact_revision:
            loaded = finished(loading(MvccView(store).chunks(), LeaseTable()))
            assert loaded.range(RangeRequest(**ALL)) == store.range(RangeRequest(**ALL))
            assert loaded.hash_at(0) == store.hash_at(0)

    each_slice(releasing(store), check)
    assert (len(store.log), key(0) in store.index) == (1, False)


WORK = {
    **WRITES,
    "a release": releasing,
    "keys only": lambda store: store.reading(RangeRequest(**ALL, keys_only=True, min_mod_revision=1)),
    "a count": lambda store: store.reading(RangeRequest(**ALL, count_only=True, revision=9)),
}


@pytest.mark.parametrize("name", WORK)
def test_no_slice_grows_with_the_store(name: str, monkeypatch) -> None:
    monkeypatch.setattr("tests.support.growth.SOURCE", str(Path(slices.__file__).parent))

    def longest(count: int) -> int:
        work = WORK[name](filled(count))
        most = 0
        goes_on = True
        while goes_on:
            with counted_lines() as lines:
                goes_on = next(work, False) is None
            most = max(most, lines.total())
        return most

    assert longest(120) < 1.5 * longest(30)


@pytest.mark.parametrize("is_transaction", [False, True])
def test_a_read_as_of_an_earlier_revision_is_answered_as_it_was_then(is_transaction: bool) -> None:
    store = filled()
    then = store.revision
    read = RangeRequest(**ALL)
    request = TxnRequest([Compare("GREATER", "VERSION", **ALL)], [RequestOp(request_range=read)])
    expected = store.txn(request) if is_transaction else store.range(read)
    store.delete_range(DeleteRangeRequest(**ALL))
    work = store.reading_as_of(request if is_transaction else read, then)
    next(work)
    store.compact(CompactionRequest(store.revision))
    for _ in range(100):
        store.release_some(100)
    assert finished(work) == expected
    assert not store.is_in_use
