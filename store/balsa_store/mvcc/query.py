"""Range: read keys at a revision, filtered, sorted and limited as etcd does it.

`count` is the number of keys in the range at that revision, whatever limit and filters leave out. It must
not cost a walk over the range, since Kubernetes asks for it on every page of a list: at the current
revision the index knows it, at a past one the creations and deletions since then are undone.

A long range is read in slices. The store may change between them, but must keep the revision that is read.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import islice, repeat
from operator import attrgetter
from sys import maxsize
from typing import Any, overload

from balsa_store.mvcc import slices
from balsa_store.mvcc.cold import ColdRecord, plain, value_sizes
from balsa_store.mvcc.errors import Compacted, EmptyKey, FutureRevision
from balsa_store.mvcc.index import TO_THE_END, KeyIndex
from balsa_store.mvcc.log import RevisionLog
from balsa_store.mvcc.messages import KeptRecord, RangeRequest, RangeResponse, Record
from balsa_store.mvcc.slices import Steps

# With more changes since the revision than this for every `_UNDO_KEYS` keys, the range is walked instead.
UNDO_LIMIT = 20_000
_UNDO_KEYS = 100
_UNDO_SLICE_BLOCKS = 16

_SORT_KEYS: dict[str, Callable[[KeptRecord], Any]] = {
    "VERSION": attrgetter("version"),
    "CREATE": attrgetter("create_revision"),
    "MOD": attrgetter("mod_revision"),
    "VALUE": attrgetter("value"),
}


def check_range(request: RangeRequest) -> None:
    if not request.key:
        raise EmptyKey


def read_revision(asked: int, current: int, compacted: int) -> int:
    """Return the revision to read at, which is the current one if `asked` is 0 or less, as in etcd.

    Raises FutureRevision or Compacted if the requested revision cannot be read.
    """
    if asked > current:
        raise FutureRevision
    if asked <= 0:
        return current
    if asked < compacted:
        raise Compacted
    return asked


def read_range(
    index: KeyIndex, log: RevisionLog, request: RangeRequest, revision: int, now: int
) -> RangeResponse:
    """Answer a range request as of `revision`, without yielding. `now` is the revision in the response header."""
    if request.range_end:
        return slices.finished(reading_range(index, log, request, revision, now))
    record = index.current(request.key)
    if record is None or record.mod_revision > revision:
        record = index.at(request.key, revision)
    return _read_key(record, request, now)


def reading_range(
    index: KeyIndex, log: RevisionLog, request: RangeRequest, revision: int, now: int, is_lazy: bool = False
) -> Steps[RangeResponse]:
    """Answer a range request as of `revision`, yielding between slices of the work.

    With `is_lazy`, the values of a long or large answer are read only as its records are used.
    """
    key = request.key
    end = request.range_end
    if not end:
        return _read_key(index.at(key, revision), request, now)
    if request.count_only:
        return RangeResponse(now, [], count=(yield from _count_in_steps(index, log, key, end, revision)))
    sought = None if request.limit <= 0 or _needs_all(request) else min(request.limit + 1, maxsize)
    selected: list[KeptRecord] = []
    for records, goes_on in walk(index, log, key, end, revision, sought):
        selected += records if sought is None else islice(records, sought - len(selected))
        if len(selected) == sought:
            break
        if goes_on:
            yield
    count = len(selected)
    if count == sought:
        count = yield from _count_in_steps(index, log, key, end, revision)
    if _needs_all(request) or request.sort_target != "KEY":
        selected = yield from _selecting(request, selected)
    more = 0 < request.limit < len(selected)
    kvs = selected[: request.limit] if more else selected
    show = _without_values if request.keys_only else plain
    if is_lazy and (len(kvs) > slices.SLICE_KEYS or (not request.keys_only and are_large(kvs))):
        return RangeResponse(now, _LazyRecords(kvs, show), more, count)
    return RangeResponse(now, (yield from slices.mapping(show, kvs)), more, count)


def are_large(records: Sequence[KeptRecord]) -> bool:
    """Tell whether several records have more bytes of values than one slice. This reads no value."""
    return len(records) > 1 and sum(_value_sizes(records, 0, len(records))) > slices.SLICE_BYTES


def in_slices(records: Sequence[Record], most_records: int, most_bytes: int) -> Iterator[Sequence[Record]]:
    """Yield the records of a response in parts within both bounds, or of one record. The values of a lazy
    response are read a part at a time."""
    for start in range(0, len(records), most_records):
        for part in slices.within(_value_sizes(records, start, start + most_records), most_bytes):
            yield records[start + part.start : start + part.stop]


def _value_sizes(records: Sequence[KeptRecord], start: int, stop: int) -> list[int]:
    kept = records.kept if isinstance(records, _LazyRecords) else records
    return value_sizes(kept[start:stop])


class _LazyRecords(Sequence[Record]):
    """Records that are converted when they are used, so that a long answer does not hold all its values twice.

    A kept record never changes, and it keeps its scratch file open. So a later compaction does not affect it.
    """

    def __init__(self, kept: list[KeptRecord], show: Callable[[Sequence[KeptRecord]], list[Record]]) -> None:
        self.kept = kept
        self._show = show

    def __len__(self) -> int:
        return len(self.kept)

    @overload
    def __getitem__(self, index: int) -> Record: ...

    @overload
    def __getitem__(self, index: slice) -> list[Record]: ...

    def __getitem__(self, index: int | slice) -> Record | list[Record]:
        if isinstance(index, slice):
            return self._show(self.kept[index])
        return self._show([self.kept[index]])[0]


def walk(
    index: KeyIndex, log: RevisionLog, key: bytes, end: bytes, revision: int, wanted: int | None = None
) -> Iterator[tuple[Iterator[KeptRecord], bool]]:
    """Yield the records of a range at a revision in slices, each with whether another one follows.

    A slice may be looked up as it is iterated, which must be before the store changes. The first is short if few
    records are `wanted`.
    """
    limit = min(wanted or slices.SLICE_KEYS, slices.SLICE_KEYS)
    while True:
        if revision < log.last_revision or not end:
            keys, following = index.slice(key, end, limit, with_deleted=True)
            yield filter(None, map(index.at, keys, repeat(revision))), following is not None
        else:
            records, following = index.first_current(key, end, limit)
            yield iter(records), following is not None
        if following is None:
            return
        key = following
        limit = slices.SLICE_KEYS


def _read_key(record: KeptRecord | None, request: RangeRequest, now: int) -> RangeResponse:
    """Build a range response for a single key from its record. This is the fast path, which most reads take."""
    if record is None:
        return RangeResponse(now, [])
    if request.count_only or (_has_filters(request) and not _passes_revision_filters(request, record)):
        return RangeResponse(now, [], count=1)
    return RangeResponse(now, _without_values([record]) if request.keys_only else [record.plain()], count=1)


def _count_in_steps(index: KeyIndex, log: RevisionLog, key: bytes, end: bytes, revision: int) -> Steps[int]:
    live = index.count_live(key, end)
    if revision >= log.last_revision:
        return live
    start = log.position(revision + 1)
    if len(log) - start <= UNDO_LIMIT * (1 + live // _UNDO_KEYS):
        return live - (yield from _growth_since(log, key, end, start))
    count = 0
    for records, goes_on in walk(index, log, key, end, revision):
        count += len(list(records))
        if goes_on:
            yield
    return count


def _growth_since(log: RevisionLog, key: bytes, end: bytes, start: int) -> Steps[int]:
    """Return how many live keys a range has gained from a position of the log until this work begins."""
    growth = 0
    for number, turnover in enumerate(log.turnovers(start), 1):
        growth += turnover.growth(key, end)
        if number % _UNDO_SLICE_BLOCKS == 0:
            yield
    return growth


def in_range(key: bytes, start: bytes, end: bytes) -> bool:
    if not end:
        return key == start
    return key >= start and (end == TO_THE_END or key < end)


def _needs_all(request: RangeRequest) -> bool:
    """Tell whether the whole range must be read before the limit applies, as with a sort order or a filter.

    Without a sort order the limit is applied first, in key order, whatever the sort target is.
    """
    return request.sort_order != "NONE" or _has_filters(request)


def _has_filters(request: RangeRequest) -> bool:
    return bool(
        request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    )


def _passes_revision_filters(request: RangeRequest, record: KeptRecord) -> bool:
    return not (
        record.mod_revision < request.min_mod_revision
        or 0 != request.max_mod_revision < record.mod_revision
        or record.create_revision < request.min_create_revision
        or 0 != request.max_create_revision < record.create_revision
    )


def _selecting(request: RangeRequest, records: list[KeptRecord]) -> Steps[list[KeptRecord]]:
    """Apply a range request's revision filters and sort order to records in key order, yielding between slices."""
    if _has_filters(request):
        records = yield from slices.mapping(
            lambda part: [r for r in part if _passes_revision_filters(request, r)], records
        )
    descends = request.sort_order == "DESCEND"
    if request.sort_target != "KEY":
        return (yield from slices.sorting(records, _SORT_KEYS[request.sort_target], descends))
    if descends:
        records.reverse()
    return records


def _without_values(records: Sequence[KeptRecord]) -> list[Record]:
    return [
        record.without_value()
        if type(record) is ColdRecord
        else Record(
            record.key, b"", record.create_revision, record.mod_revision, record.version, record.lease
        )
        for record in records
    ]
