"""How the key index lies in memory (what it answers is compared in test_model)."""

import gc

import pytest

from balsa_store.mvcc.index import KeyIndex
from balsa_store.mvcc.log import RevisionLog, rolling_hashes
from balsa_store.mvcc.messages import Record

KEYS = 20_000


def filled() -> KeyIndex:
    """With a history of every key."""
    index = KeyIndex()
    for revision in (1, 2):
        for number in range(KEYS):
            index.insert(Record(b"/key/%d" % number, b"", 1, revision, revision))
    return index


def test_no_dict_holds_more_than_a_small_part_of_the_keys() -> None:
    sizes = [len(shard) for shard in filled()._shards]
    assert sum(sizes) == KEYS
    assert max(sizes) < KEYS / 32


def test_the_collector_knows_of_nothing_that_holds_many_keys() -> None:
    """To look at a thousand cold keys takes it milliseconds."""
    index = filled()
    assert not any(map(gc.is_tracked, watched(index)))
    index.compact(b"/key/1", 2)
    index.insert(Record(b"/key/1", b"", 1, 3, 3))
    assert not any(map(gc.is_tracked, watched(index)))


def watched(index: KeyIndex) -> list[object]:
    """Every dict is tracked, until the store's housekeeping freezes it."""
    entries = [history for shard in index._shards for history in shard.values()]
    return entries if gc.is_tracked({}) else [*index._shards, *entries]


def test_it_is_taken_apart_in_steps() -> None:
    index = KeyIndex()
    index.insert_new_keys(Record(b"%d" % number, b"", 1, 1, 1) for number in range(100))
    assert [index.drop_some(33) for _ in range(4)] == [True, True, True, False]
    assert b"1" not in index


def test_a_key_is_unknown_before_it_was_written_and_another_one_always() -> None:
    index = KeyIndex()
    index.insert(record := Record(b"k", b"v", 5, 5, 1))
    assert index.compact(b"k", 4) == index.compact(b"other", 9) == []
    for key, known in ((b"k", [record]), (b"other", [])):
        assert (index.at(key, 4), index.at(key, 5)) == (None, next(iter(known), None))
        assert index.since(key, 1, 10) == known
        assert (list(index.known_keys(key, b"")), index.count_live(key, b"")) == (
            [key] if known else [],
            len(known),
        )


def test_a_log_that_drops_nothing_keeps_its_hashes() -> None:
    log = RevisionLog()
    record = Record(b"k", b"v", 5, 5, 1)
    log.append(record, record)
    before = (log.base_hash, log.last_hash, len(log))
    log.drop_first(0)
    assert (log.base_hash, log.last_hash, len(log)) == before


def test_changes_that_are_added_together_hash_as_they_do_one_by_one() -> None:
    records = [Record(b"k", b"v%d" % revision, 5, revision, revision - 4) for revision in (5, 6, 7)]
    one_by_one = RevisionLog()
    together = RevisionLog()
    for record in records:
        one_by_one.append(record)
    for part in ([], records[:2], [], records[2:]):
        together.extend(part, rolling_hashes(part, together.last_hash))
    assert (together.last_hash, together.last_revision) == (one_by_one.last_hash, 7)
    assert (together.slice(2, 5), together.slice(3, 5)) == (records[2:], [])


def test_a_deleted_key_is_known_but_not_live() -> None:
    index = KeyIndex()
    index.insert_new_keys(Record(key, b"", 1, 1, 1) for key in (b"a", b"b", b"c"))
    index.insert(Record(b"b", b"", 0, 2, 0))
    assert [list(index.live_keys(key, b"")) for key in (b"a", b"b")] == [[b"a"], []]
    assert (list(index.known_keys(b"a", b"c")), index.count_live(b"a", b"c")) == ([b"a", b"b"], 1)
    assert index.slice(b"a", b"z", 9) == ([b"a", b"c"], None)


def test_a_history_keeps_what_is_after_a_compaction_and_takes_no_record_of_before() -> None:
    index = KeyIndex()
    records = [Record(b"k", b"v", 5, revision, revision - 4) for revision in (5, 6, 7)]
    for record in records[1:]:
        index.insert(record)
    assert index.compact(b"k", 5) == []
    for entry in (records[0], other_form := Record(b"k", b"v", 5, 6, 2)):
        index.replace(entry)
    assert (index.since(b"k", 1, 9), index.at(b"k", 6) is other_form) == (records[1:], True)


def test_a_log_holds_a_change_in_the_form_that_it_is_given() -> None:
    log = RevisionLog()
    first = Record(b"k", b"v", 5, 5, 1)
    other_form = Record(b"k", b"v", 5, 6, 2)
    log.append(first)
    log.append(Record(b"k", b"v", 5, 6, 2), other_form)
    assert (log.first_revision, log.slice(0, 1), log.slice(1, 1)[0] is other_form) == (5, [first], True)


def test_a_range_has_the_current_form_of_each_live_record() -> None:
    index = KeyIndex()
    index.insert_new_keys(Record(key, b"", 1, 1, 1) for key in (b"a", b"b", b"c", b"d", b"e"))
    index.insert(rewritten := Record(b"a", b"new", 1, 2, 2))
    index.insert(Record(b"b", b"", 0, 3, 0))
    index.insert(recreated := Record(b"b", b"again", 4, 4, 1))
    index.insert(Record(b"c", b"new", 1, 5, 2))
    index.compact(b"c", 5)
    index.replace(other_form := Record(b"c", b"new", 1, 5, 2))
    index.insert(Record(b"d", b"", 0, 6, 0))
    records, following = index.first_current(b"a", b"z", 3)
    assert (records, following) == ([rewritten, recreated, other_form], b"e")
    assert records[2] is other_form


def test_the_records_of_an_index_are_freed_as_it_is_taken_apart() -> None:
    index = KeyIndex()
    index.insert_new_keys(Record(b"%d" % number, b"", 1, 1, 1) for number in range(100))
    index.drop_some(60)
    assert len(index) == 40
    index.drop_some(60)
    assert len(index) == 0


def test_deletions_that_skip_a_live_key_are_refused() -> None:
    index = KeyIndex()
    index.insert_new_keys(Record(key, b"", 1, 1, 1) for key in (b"a", b"b", b"c"))
    with pytest.raises(AssertionError, match="not consecutive"):
        index.insert_deletions([Record(key, b"", 0, 2, 0) for key in (b"a", b"c")])
