"""The key index, which maps every key to its retained records.

A key that has one record maps to it directly, one with a history to its records in revision order; with a
million keys that difference is most of the memory. Live keys and keys whose newest record is a deletion are
sorted apart, so that a range at the current revision is counted without a look at its keys. The live keys are
sorted together with their entries, so that such a range is also read without a lookup for each key.

Keys are spread over several dicts. One would stall every request for 0.1 s when it grows beyond 700,000 keys, and
again at each doubling.

A key changes at most once per revision (transactions refuse duplicates), so a revision names a record of a
key.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from heapq import merge
from itertools import islice
from operator import attrgetter
from sys import hash_info

import msgspec
from sortedcontainers import SortedList

from balsa_store.mvcc.messages import KeptRecord
from balsa_store.mvcc.sorted_keys import SortedKeys
from balsa_store.mvcc.sorted_map import SortedMap

TO_THE_END = b"\x00"  # as range_end: no upper bound

_SHARD_BITS = 6
_MASK = (1 << _SHARD_BITS) - 1
_SHIFT = hash_info.width - _SHARD_BITS  # shard by the hash's highest bits, since a dict uses the lowest

_key = attrgetter("key")
_mod_revision = attrgetter("mod_revision")


class _History(msgspec.Struct, gc=False):
    """The records of a key that has several. Unknown to the collector, so that the dicts it stands in are too: a
    bare list would make it look at every key of its dict, 0.15 s for 15,000 whose memory is cold."""

    records: list[KeptRecord]


_Entry = KeptRecord | _History


class KeyIndex:
    def __init__(self, bounds: Sequence[bytes] = ()) -> None:
        """Create an empty index. It takes many keys faster with the `bounds` of an index that had the same keys."""
        self._shards: list[dict[bytes, _Entry]] = [{} for _ in range(1 << _SHARD_BITS)]
        self._live = SortedMap[_Entry](bounds)
        self._dead = SortedKeys()

    def __len__(self) -> int:
        """Return the number of live keys."""
        return len(self._live)

    def __contains__(self, key: bytes) -> bool:
        """Tell whether any record of the key is kept, even if only its deletion."""
        return key in self._shard(key)

    def _shard(self, key: bytes) -> dict[bytes, _Entry]:
        return self._shards[hash(key) >> _SHIFT & _MASK]

    # -- reading --

    def bounds(self) -> list[bytes]:
        """Return ascending keys that divide the live keys into parts of some hundreds."""
        return self._live.bounds()

    def current(self, key: bytes) -> KeptRecord | None:
        """Return the live record of a key, or None."""
        entry = self._shards[hash(key) >> _SHIFT & _MASK].get(key)  # `_shard`, without the call
        if entry is None:
            return None
        record = entry.records[-1] if isinstance(entry, _History) else entry
        return record if record.version else None

    def at(self, key: bytes, revision: int) -> KeptRecord | None:
        """Return the record that was live at `revision`, or None. `revision` must not be compacted."""
        entry = self._shard(key).get(key)
        if entry is None:
            return None
        if not isinstance(entry, _History):
            return entry if entry.version and entry.mod_revision <= revision else None
        position = bisect_right(entry.records, revision, key=_mod_revision)
        if position == 0:
            return None
        record = entry.records[position - 1]
        return record if record.version else None

    def all_current(self, live_keys: Sequence[bytes]) -> list[KeptRecord]:
        """Return the records of keys that are all live, without a call for each."""
        shards = self._shards
        return _newest([shards[hash(key) >> _SHIFT & _MASK][key] for key in live_keys])

    def first_current(self, key: bytes, end: bytes, limit: int) -> tuple[list[KeptRecord], bytes | None]:
        """Return the first `limit` live records of [key, end), and the live key that follows them, if any."""
        records = _newest(self._live.first_values(key, _bound(end), limit + 1))
        return records, records.pop().key if len(records) > limit else None

    def since(self, key: bytes, revision: int, limit: int) -> list[KeptRecord]:
        """Return up to `limit` changes of a key from a revision on, which must be later than the compacted one."""
        entry = self._shard(key).get(key)
        if entry is None:
            return []
        records = entry.records if isinstance(entry, _History) else [entry]
        position = bisect_left(records, revision, key=_mod_revision)
        return records[position : position + limit]

    def live_keys(self, key: bytes, end: bytes) -> Iterator[bytes]:
        """Iterate over the live keys of [key, end) in order. An empty `end` means the one key."""
        if not end:
            return iter((key,) if self.current(key) is not None else ())
        return self._live.keys(key, _bound(end))

    def known_keys(self, key: bytes, end: bytes) -> Iterator[bytes]:
        """Iterate over the live and deleted keys of the range in order, for a read at a past revision."""
        if not end:
            return iter((key,) if key in self else ())
        return merge(self._live.keys(key, _bound(end)), _irange(self._dead, key, end))

    def slice(
        self, key: bytes, end: bytes, limit: int, with_deleted: bool = False
    ) -> tuple[list[bytes], bytes | None]:
        """Return the first `limit` keys of a range, and the one that follows them, if any."""
        if not end:
            return [key], None
        keys = self._live.first_keys(key, _bound(end), limit + 1)
        if with_deleted:
            keys += islice(_irange(self._dead, key, end), limit + 1)
            keys.sort()
        return (keys[:limit], keys[limit]) if len(keys) > limit else (keys, None)

    def count_live(self, key: bytes, end: bytes) -> int:
        if not end:
            return 1 if self.current(key) is not None else 0
        return self._live.count(key, _bound(end))

    def records_before(
        self, revision: float, after_key: bytes | None, limit: int
    ) -> tuple[list[KeptRecord], bytes | None]:
        """Scan `limit` keys after `after_key`, and collect each one's oldest record if it is older than `revision`.

        Return those records and the last key scanned (None at the end). For the revision with which the log begins,
        these are exactly the records that the log no longer has.
        """
        first = b"" if after_key is None else after_key + b"\x00"
        entries = self._live.first_values(first, None, limit)
        dead = [self._shard(key)[key] for key in islice(self._dead.irange(first), limit)]
        oldest = _oldest(entries + dead)
        if dead:
            oldest.sort(key=_key)
            del oldest[limit:]
        return [record for record in oldest if record.mod_revision < revision], oldest[
            -1
        ].key if oldest else None

    # -- writing --

    def insert(self, record: KeptRecord) -> None:
        """Add a record to the index as the newest version of its key."""
        key = record.key
        shard = self._shards[hash(key) >> _SHIFT & _MASK]
        entry = shard.get(key)
        if entry is None:
            assert record.version, "a deletion of a key that never was"
            shard[key] = record
            self._live.add(key, record)
            return
        if not isinstance(entry, _History):
            entry = self._set_entry(key, _History([entry]))
        before = entry.records[-1]
        assert before.mod_revision < record.mod_revision, "a key changes once per revision"
        entry.records.append(record)
        if not before.version:
            self._dead.remove(key)
            self._live.add(key, entry)
        elif not record.version:
            self._live.remove(key)
            self._dead.add(key)

    def insert_deletions(self, deletions: Sequence[KeptRecord]) -> None:
        """Add the deletions of all live keys of some range, which come in the order of the keys."""
        keys = [deletion.key for deletion in deletions]
        for key, deletion in zip(keys, deletions, strict=True):
            shard = self._shards[hash(key) >> _SHIFT & _MASK]
            if not isinstance(entry := shard[key], _History):
                entry = shard[key] = _History([entry])
            assert entry.records[-1].mod_revision < deletion.mod_revision, "a key changes once per revision"
            entry.records.append(deletion)
        if keys:
            assert self._live.first_keys(keys[0], None, len(keys)) == keys, "the keys are not consecutive"
            self._live.remove_run(keys[0], len(keys))
        self._dead.add_sorted(keys)

    def insert_new_keys(self, records: Iterable[KeptRecord]) -> list[KeptRecord]:
        """Add in bulk the first value of each key that the index lacks, and return the other records in order."""
        shards = self._shards
        new = []
        others = []
        for record in records:
            key = record.key
            if record.version and shards[hash(key) >> _SHIFT & _MASK].setdefault(key, record) is record:
                new.append(record)
            else:
                others.append(record)
        self._live.add_all(list(map(_key, new)), new)
        return others

    def sorting(self) -> Iterator[None]:
        """Sort the keys that were added in bulk, some hundreds at each `next`. Otherwise requests would do it."""
        return self._live.sorting()

    def compact(self, key: bytes, revision: int) -> list[KeptRecord]:
        """Drop a key's records that no read at or after `revision` can see, and return them."""
        shard = self._shard(key)
        entry = shard.get(key)
        if entry is None:
            return []
        records = entry.records if isinstance(entry, _History) else [entry]
        position = bisect_right(records, revision, key=_mod_revision)
        if position == 0:
            return []
        keep_from = position - 1 if records[position - 1].version else position
        dropped = records[:keep_from]
        kept = records[keep_from:]
        if not dropped:
            return []
        if not kept:
            del shard[key]
            self._dead.remove(key)
        elif len(kept) == 1 and kept[0].version:
            self._set_entry(key, kept[0])
        else:
            del records[:keep_from]
        return dropped

    def replace(self, record: KeptRecord) -> None:
        """Replace a record by another representation of the same version, unless that is compacted already."""
        entry = self._shard(record.key).get(record.key)
        if isinstance(entry, _History):
            position = bisect_right(entry.records, record.mod_revision, key=_mod_revision) - 1
            if entry.records[position].mod_revision == record.mod_revision:
                entry.records[position] = record
        elif entry is not None and entry.mod_revision == record.mod_revision:
            self._set_entry(record.key, record)

    def _set_entry[E: _Entry](self, live_key: bytes, entry: E) -> E:
        self._shards[hash(live_key) >> _SHIFT & _MASK][live_key] = entry
        self._live.replace(live_key, entry)
        return entry

    def drop_some(self, count: int) -> bool:
        """Free up to `count` keys of an index that is no longer in use, and return whether any remain."""
        self._live.remove_run(b"", min(count, len(self._live)))
        for shard in self._shards:
            while shard and count > 0:
                shard.popitem()
                count -= 1
        return any(self._shards)


def _irange(keys: SortedList[bytes], key: bytes, end: bytes) -> Iterable[bytes]:
    in_range: Iterable[bytes] = ()
    if end == TO_THE_END:
        in_range = keys.irange(key)
    elif end > key:
        in_range = keys.irange(key, end, inclusive=(True, False))
    return in_range


def _bound(end: bytes) -> bytes | None:
    return None if end == TO_THE_END else end


def _oldest(entries: list[_Entry]) -> list[KeptRecord]:
    return [entry.records[0] if type(entry) is _History else entry for entry in entries]  # type: ignore[misc]


def _newest(entries: list[_Entry]) -> list[KeptRecord]:
    # `isinstance` would narrow the type, but is slow to say no.
    return [entry.records[-1] if type(entry) is _History else entry for entry in entries]  # type: ignore[misc]
