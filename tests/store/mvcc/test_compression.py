"""A store that compresses its records answers, hashes and snapshots as one that does not."""

import random

import pytest

from balsa_store.lease.table import LeaseTable
from balsa_store.mvcc import compression
from balsa_store.mvcc.compression import Compression
from balsa_store.mvcc.loader import loading
from balsa_store.mvcc.messages import (
    CompactionRequest,
    CompressedRecord,
    PutRequest,
    RangeRequest,
    Record,
)
from balsa_store.mvcc.slices import finished
from balsa_store.mvcc.snapshot import MvccView
from balsa_store.mvcc.store import MvccStore
from tests.store.mvcc.compression_support import ALL, history, value

LARGE = compression.SMALL_STORE_BYTES


def test_nothing_tells_that_records_are_compressed(monkeypatch: pytest.MonkeyPatch) -> None:
    plain = MvccStore(LeaseTable())
    compressing = MvccStore(LeaseTable())
    expected = history(plain)
    monkeypatch.setattr(compression, "SMALL_STORE_BYTES", 0)
    monkeypatch.setattr(compression, "DICTIONARY_COST", 0.2)
    compressing.compression = Compression()
    assert history(compressing) == expected
    loaded = finished(loading(MvccView(plain).chunks(), LeaseTable()))
    assert list(MvccView(loaded).chunks()) == list(MvccView(plain).chunks())
    assert {type(store.index.current(b"k5")) for store in (compressing, loaded)} == {CompressedRecord}
    assert type(plain.index.current(b"k5")) is Record


@pytest.mark.costly
def test_objects_that_are_alike_shrink_to_less_than_a_tenth() -> None:
    made = Compression()
    draw = random.Random(1)
    records = [Record(b"k%d" % number, value(draw, number % 3), 1, 2, 3, 4) for number in range(2000)]
    kept = [made.kept(record, LARGE) for record in records]
    assert [record.plain() for record in kept] == records
    assert len(kept[-1].packed) < len(records[-1].value) / 10


@pytest.mark.parametrize(
    ("content", "store_bytes"),
    [(b"x" * 511, LARGE), (b"x" * 5000, LARGE - 1), (random.Random(1).randbytes(5000), LARGE)],
    ids=["a small value", "a small store", "an encrypted value"],
)
def test_what_is_not_worth_it_stays_plain(content: bytes, store_bytes: int) -> None:
    record = Record(b"k", content, 1, 1, 1)
    assert Compression().kept(record, store_bytes) is record


def test_compression_goes_on_after_many_values_that_were_not_worth_it() -> None:
    made = Compression()
    draw = random.Random(1)
    for _ in range(3000):
        made.kept(Record(b"k", draw.randbytes(512), 1, 1, 1), LARGE)
    after = [made.kept(Record(b"k", b"x" * 512, 1, 1, 1), LARGE) for _ in range(compression.MAX_SKIPPED + 2)]
    assert [type(record) for record in after[-2:]] == [CompressedRecord] * 2


@pytest.mark.costly
def test_the_few_records_that_a_compaction_leaves_do_not_keep_their_dictionaries(monkeypatch) -> None:
    monkeypatch.setattr(compression, "SMALL_STORE_BYTES", 0)
    monkeypatch.setattr(compression, "DICTIONARY_COST", 0.2)
    store = MvccStore(LeaseTable())
    draw = random.Random(1)
    for step in range(400):
        store.put(PutRequest(b"passing" if step % 20 else b"k%03d" % step, value(draw, step)))
    revision = store.put(PutRequest(b"small", b"plain")).revision
    store.compact(CompactionRequest(store.put(PutRequest(b"a")).revision))
    store.put(PutRequest(b"k020", b"newer"))
    store.take_events()
    past = RangeRequest(**ALL, revision=revision + 1)
    before = store.range(past)
    dictionaries = store.compression.dictionaries
    while store.release_some(8):
        pass
    assert dictionaries > 20
    assert store.compression.dictionaries < 6
    assert store.range(past) == before
    assert type(store.index.current(b"k040")) is CompressedRecord
