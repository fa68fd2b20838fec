"""A cached listing of keys equals a fresh one, whatever has happened to the keys."""

import random

import pytest

from store.lease.table import LeaseTable
from store.mvcc import lazy, slices
from store.mvcc.messages import DeleteRangeRequest, PutRequest, RangeRequest
from store.mvcc.store import MvccStore

KEYS, PART_KEYS = 12, 4


@pytest.fixture
def store(monkeypatch):
    monkeypatch.setattr(slices, "SLICE_KEYS", 2)
    store = MvccStore(LeaseTable())
    for number in range(KEYS):
        store.put(PutRequest(key(number), b"value"))
    return store


class Encoder:
    def __init__(self, mark=b""):
        self.mark, self.calls = mark, 0

    def __call__(self, records):
        self.calls += 1
        return self.mark + repr(list(records)).encode()


def key(number):
    return b"k%02d" % number


def listing(**options):
    return RangeRequest(**{"key": b"k", "range_end": b"l", "keys_only": True, **options})


def assert_is_fresh(store, request, encode):
    records = slices.finished(store.reading(request, is_lazy=True)).kvs
    expected = store.range(request).kvs
    if isinstance(records, lazy.LazyRecords):
        parts = [slice(start, start + PART_KEYS) for start in range(0, len(records), PART_KEYS)]
        reference = Encoder(encode.mark)
        assert [records.encoded(part, encode) for part in parts] == [
            reference(expected[part]) for part in parts
        ]
    assert list(records) == expected


def test_only_the_parts_that_have_changed_are_encoded_again(store):
    encode = Encoder()
    assert_is_fresh(store, listing(), encode)
    store.put(PutRequest(b"other"))
    assert_is_fresh(store, listing(), encode)
    assert encode.calls == KEYS // PART_KEYS

    store.put(PutRequest(key(5)))
    assert_is_fresh(store, listing(), encode)
    assert encode.calls == KEYS // PART_KEYS + 1


def test_a_deletion_within_the_same_bounds_is_noticed(store):
    encode, request = Encoder(), listing(range_end=key(PART_KEYS))
    assert_is_fresh(store, request, encode)
    store.delete_range(DeleteRangeRequest(key(1)))
    assert_is_fresh(store, request, encode)


@pytest.mark.parametrize("options", [{"keys_only": False}, {"sort_target": "MOD"}, {"min_mod_revision": 1}])
def test_values_and_selections_are_not_cached(store, options):
    encode = Encoder()
    for _ in range(2):
        assert_is_fresh(store, listing(**options), encode)
    assert encode.calls == 2 * KEYS // PART_KEYS


def test_a_full_cache_is_emptied(store, monkeypatch):
    encode, listings = Encoder(), lazy.Listings()
    records = store.range(listing()).kvs
    listings.encoded(records[:1], list, encode)
    monkeypatch.setattr(lazy, "MAX_LISTING_BYTES", listings.size_bytes)
    listings.encoded(records[1:2], list, encode)
    assert listings.size_bytes == 0

    for _ in range(2):
        listings.encoded(records[:1], list, encode)
    assert encode.calls == 3


@pytest.mark.parametrize("seed", range(3))
def test_listings_between_random_writes(store, seed):
    rng, encoders = random.Random(seed), [Encoder(b"a"), Encoder(b"b")]
    for _ in range(60):
        chosen = key(rng.randrange(KEYS))
        if rng.random() < 0.6:
            store.put(PutRequest(chosen))
        else:
            store.delete_range(DeleteRangeRequest(chosen))
        for revision in (0, rng.randint(KEYS, store.revision)):
            request = listing(key=key(rng.randrange(3)), revision=revision, limit=rng.choice((0, 7)))
            assert_is_fresh(store, request, rng.choice(encoders))
