"""The multi-version key-value store: a pure, deterministic state machine.

Every request that changes something is one revision; the changes inside it keep their order. Nothing is
ever overwritten: an old revision can be read until it is compacted. There is no clock and no randomness here,
and no I/O but that of `cold`, which changes no result. So the same requests in the same order give the same bytes
on every member; `hash_at` proves it.

Methods raise `RequestError`s; the state is then unchanged. Invariants: the revision only grows; a record's
create revision never exceeds its mod revision; what was live at a revision that is not compacted can be
read.

A request for a range of keys can be done in slices (`reading`, `deleting`, `transacting`). Between the slices of a
read anything may happen. Between those of a write there may be reads, but no other write and no new snapshot view.
`revision` moves with its last slice, and no read sees a change beyond `revision`.

Compaction has two parts. `compact` moves the limit of what may be read, at once. `release_some` then frees
memory in small steps, whenever the shell finds time; it changes nothing that can be observed.
"""

from collections.abc import Iterator, Sequence
from itertools import islice

from balsa_base.program import scratch as scratch_files
from balsa_base.program.scratch import ScratchSpace
from balsa_store.mvcc import repacking, sizes, slices
from balsa_store.mvcc.cold import SMALL_VALUE_BYTES, ColdValues, plain
from balsa_store.mvcc.compression import Compression
from balsa_store.mvcc.errors import Compacted, FutureRevision, LeaseNotFound
from balsa_store.mvcc.index import KeyIndex
from balsa_store.mvcc.log import RevisionLog, rolling_hashes
from balsa_store.mvcc.messages import (
    CompactionRequest,
    CompactionResponse,
    CompressedRecord,
    DeleteRangeRequest,
    DeleteRangeResponse,
    Event,
    KeptRecord,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    Record,
    TxnRequest,
    TxnResponse,
)
from balsa_store.mvcc.query import check_range, read_range, read_revision, reading_range
from balsa_store.mvcc.sizes import DELETION_BYTES, MEMORY_OVERHEAD_BYTES, RECORD_OVERHEAD_BYTES
from balsa_store.mvcc.slices import Steps, finished
from balsa_store.mvcc.txn import (
    MAX_TXN_OPS,
    Leases,
    Plan,
    check_delete,
    check_operations,
    check_put,
    check_put_possible,
    check_txn,
    is_read_only,
    planning,
)

FIRST_REVISION = 1  # an empty store's revision, as in etcd
_SORTED_LEAVES = 8  # Sorting this many leaves of the index takes a few milliseconds.


class MvccStore:
    def __init__(self, leases: Leases, scratch: ScratchSpace | None = None) -> None:
        self.revision = FIRST_REVISION
        self.compact_revision = 0
        self.size_bytes = 0  # what counts against the quota
        self.plain_bytes = 0  # about the memory of the records, if none were compressed or in a file
        self.index = KeyIndex()
        self.log = RevisionLog()
        self.compression = Compression()
        self.cold = ColdValues(scratch)
        self.leases = leases
        self.pins = 0  # snapshot views in progress: nothing is released meanwhile
        self._events: list[Event] = []
        self._read_floors: list[int] = []  # for each read in slices, the compact revision when it began
        self._released = 0  # changes at the start of the log whose keys are compacted already
        self._to_free: list[list[KeptRecord]] = []  # a long revision's records, which leave the log at once
        self._repacking: repacking.Work | None = None
        self._moving: repacking.Work | None = None  # the work that moves older values to files
        self.sorting: Iterator[None] = iter(())  # the work that sorts the keys of a loaded snapshot

    @property
    def is_large(self) -> bool:
        """Return whether the values belong in scratch files."""
        return self.plain_bytes >= scratch_files.LARGE_STATE_BYTES

    @property
    def is_in_use(self) -> bool:
        """Return whether a snapshot view is open, or a read that runs in slices is in progress."""
        return bool(self.pins or self._read_floors)

    @property
    def holds_compacted_history(self) -> bool:
        """Return whether `release_some` has yet to process some of the compacted changes."""
        return self._released < self.log.position(self.compact_revision + 1)

    def take_events(self) -> list[Event]:
        """Return and clear the watch events of the changes since the last call, in order. The caller that applies
        requests collects them.
        """
        events = self._events
        self._events = []
        return events

    # -- requests --

    def range(self, request: RangeRequest) -> RangeResponse:
        check_range(request)
        return self._range(request, self.revision)

    def put(self, request: PutRequest) -> PutResponse:
        # A plain put passes both checks, and every member would pay for the calls.
        if request.lease or request.ignore_value or request.ignore_lease or not request.key:
            check_put(request)
            # As in etcd, the lease comes before the key here, and after it in a transaction.
            if request.lease and not self.leases.exists(request.lease):
                raise LeaseNotFound
            check_put_possible(self.index, self.leases, request)
        response = self._put(request, self.revision + 1)
        self.revision += 1
        return response

    def delete_range(self, request: DeleteRangeRequest) -> DeleteRangeResponse:
        if request.range_end:
            return finished(self.deleting(request))
        check_delete(request)
        response = self._delete(request, self.revision + 1)
        self._advance_revision()
        return response

    def txn(self, request: TxnRequest, max_ops: int = MAX_TXN_OPS) -> TxnResponse:
        response = self.start_txn(request, max_ops)
        return response if isinstance(response, TxnResponse) else finished(response)

    def start_txn(self, request: TxnRequest, max_ops: int = MAX_TXN_OPS) -> TxnResponse | Steps[TxnResponse]:
        """Execute a transaction and return its response. If it has key ranges, return a generator that executes it
        in slices instead.
        """
        if check_txn(request, max_ops):
            return self.transacting(request, max_ops)
        plan = Plan(self.index, request)
        check_operations(self.index, self.leases, plan, self.revision, self.compact_revision)
        response = self._execute(plan, self.revision + 1)
        self._advance_revision()
        return response

    def delete_keys(self, keys: list[bytes]) -> int:
        """Delete these keys in one revision, if any of them is live, as when their lease ends."""
        return finished(self.deleting_keys(keys))

    def compact(self, request: CompactionRequest) -> CompactionResponse:
        if request.revision <= self.compact_revision:
            raise Compacted
        if request.revision > self.revision:
            raise FutureRevision
        self.compact_revision = request.revision
        return CompactionResponse(self.revision)

    # -- requests in slices --

    def reading(self, request: RangeRequest, is_lazy: bool = False) -> Steps[RangeResponse]:
        """Answer a range request in slices, yielding between them, from the store as it is at the first one. A
        caller that abandons the generator must close it.
        """
        check_range(request)
        now = self.revision
        floor = self.compact_revision
        revision = read_revision(request.revision, now, floor)
        self._read_floors.append(floor)
        try:
            return (yield from reading_range(self.index, self.log, request, revision, now, is_lazy))
        finally:
            self._read_floors.remove(floor)

    def reading_txn(self, request: TxnRequest, max_ops: int = MAX_TXN_OPS) -> Steps[TxnResponse]:
        """Answer a read-only transaction as of the current revision, yielding between slices of the work."""
        check_txn(request, max_ops)
        assert is_read_only(request)
        now = self.revision
        floor = self.compact_revision
        self._read_floors.append(floor)
        try:
            plan = yield from planning(self.index, self.log, request, now)
            check_operations(self.index, self.leases, plan, now, floor)
            return (yield from self._read_plan_in_steps(plan, now, floor))
        finally:
            self._read_floors.remove(floor)

    def reading_as_of(
        self, request: RangeRequest | TxnRequest, now: int
    ) -> Steps[RangeResponse | TxnResponse]:
        """Answer a valid read as the store did when it was at the revision `now`, which must not be compacted."""
        floor = self.compact_revision
        self._read_floors.append(floor)
        try:
            if isinstance(request, RangeRequest):
                revision = read_revision(request.revision, now, floor)
                return (yield from reading_range(self.index, self.log, request, revision, now))
            plan = yield from planning(self.index, self.log, request, now)
            return (yield from self._read_plan_in_steps(plan, now, floor))
        finally:
            self._read_floors.remove(floor)

    def deleting(self, request: DeleteRangeRequest) -> Steps[DeleteRangeResponse]:
        """Delete a range of keys as one revision, yielding between slices."""
        check_delete(request)
        response = yield from self._delete_in_steps(request, self.revision + 1)
        self._advance_revision()
        return response

    def deleting_keys(self, keys: list[bytes]) -> Steps[int]:
        ordered = yield from slices.sorting(keys, bytes)
        yield from slices.mapping(lambda part: self._delete_keys(part, self.revision + 1), ordered)
        self._advance_revision()
        return self.revision

    def transacting(self, request: TxnRequest, max_ops: int = MAX_TXN_OPS) -> Steps[TxnResponse]:
        """Run a transaction as one revision, yielding between slices."""
        check_txn(request, max_ops)
        plan = yield from planning(self.index, self.log, request, self.revision)
        check_operations(self.index, self.leases, plan, self.revision, self.compact_revision)
        response = yield from self._execute_in_steps(plan, self.revision + 1)
        self._advance_revision()
        return response

    # -- history --

    def history(self, start_revision: int, limit: int) -> list[Record]:
        """Return about `limit` changes from `start_revision` on, never a part of a revision. Raises Compacted."""
        return [record.plain() for record in self.kept_history(start_revision, limit)]

    def kept_history(self, start_revision: int, limit: int, key: bytes | None = None) -> list[KeptRecord]:
        """Return about `limit` changes from `start_revision` on, in their stored form, which may be
        compressed. With `key`, changes of other keys may be left out. Raises Compacted."""
        if start_revision < self.compact_revision:
            raise Compacted
        # Only the log has the deletions at the compact revision itself.
        if key is not None and start_revision > self.compact_revision:
            changes = self.index.since(key, start_revision, limit)
            return changes[:-1] if changes and changes[-1].mod_revision > self.revision else changes
        unfinished = self.log.position(self.revision + 1) if self.log.last_revision > self.revision else None
        return self.log.whole_revisions(self.log.position(start_revision), limit, unfinished)

    def previous(self, record: Record) -> Record | None:
        """Return the key's record from just before this change, or None if the change created the key or that
        record is compacted.
        """
        if record.version == 1:
            return None
        before = self.index.at(record.key, record.mod_revision - 1)
        return before.plain() if before else None

    def hash_at(self, revision: int) -> int:
        """Return the hash of the history up to `revision`, or of all of it for 0. It is equal on every member."""
        return self.log.hash_at(read_revision(revision, self.revision, self.compact_revision))

    # -- memory --

    def count(self, records: Sequence[KeptRecord], sign: int = 1) -> None:
        """Add the sizes of these records to the store's, or subtract them if `sign` is -1."""
        size_bytes, plain_bytes = sizes.totals_bytes(records)
        self.size_bytes += sign * size_bytes
        self.plain_bytes += sign * plain_bytes

    def count_values(self, count: int, payload_bytes: int) -> None:
        """Add the sizes of records that are no deletions, and whose keys and values have `payload_bytes`."""
        self.size_bytes += payload_bytes + count * RECORD_OVERHEAD_BYTES
        self.plain_bytes += payload_bytes + count * MEMORY_OVERHEAD_BYTES

    def kept(self, record: Record) -> KeptRecord:
        """Return a record as it is kept in memory: in a large enough store, its value is compressed or in a scratch
        file.
        """
        if len(record.value) < SMALL_VALUE_BYTES:
            return record
        return self.cold.kept(self.compression.kept(record, self.plain_bytes), self.plain_bytes)

    def all_kept(self, records: Sequence[Record]) -> list[KeptRecord]:
        """Return a snapshot chunk's records as this store keeps them: plain, compressed or in a scratch file.

        Values that go to a file are not compressed: that would more than double the time of a start.
        """
        if max([len(record.value) for record in records], default=0) < SMALL_VALUE_BYTES:
            return list(records)
        compressed = self.compression.kept
        size_bytes = self.plain_bytes
        held = records if self.cold.has_file else [compressed(record, size_bytes) for record in records]
        return self.cold.all_kept(held, size_bytes)

    def release_some(self, limit: int) -> bool:
        """Free about `limit` compacted changes, and return False when there is nothing more to do. The changes of
        the compact revision itself stay in the log, because a watch may start there.
        """
        if self.move_some(limit) or len(list(islice(self.sorting, _SORTED_LEAVES))) == _SORTED_LEAVES:
            return True
        if self.pins or any(floor < self.compact_revision for floor in self._read_floors):
            return False
        if self._to_free and self._to_free[0][0].mod_revision < self.log.first_revision:
            del self._to_free[0]
            return True
        # The changes of the compact revision also make the earlier records of their keys unreadable.
        first_kept = self.log.position(self.compact_revision)
        end = self.log.position(self.compact_revision + 1)
        if first_kept == 0 and self._released == end:
            return self._repack_some(limit)
        batch = self.log.slice(self._released, min(limit, end - self._released))
        dropped = []
        for key in {record.key for record in batch}:
            dropped += self.index.compact(key, self.compact_revision)
        self.count(dropped, -1)
        self._released += len(batch)
        # The log begins with a whole revision, as a snapshot needs it.
        is_done = self._released == end
        whole = first_kept if is_done else self.log.position(self.log.revision_at(self._released))
        self.log.drop_first(whole)
        self._released -= whole
        if is_done:
            if self._repacking is None and self._is_wasteful():
                self._repacking = repacking.repacking(self.index, self.compact_revision, self.kept)
        elif not whole:
            self._to_free.append(batch)
        return True

    def _is_wasteful(self) -> bool:
        return self.compression.is_wasteful(self.plain_bytes) or self.cold.is_wasteful(self.plain_bytes)

    def _repack_some(self, limit: int) -> bool:
        if self._repacking is None:
            return False
        if not repacking.do_some(self._repacking, limit):
            self._repacking = None
        return True

    def move_some(self, limit: int) -> bool:
        """Move about `limit` older values from memory to scratch files, and return whether more are left."""
        if self._moving is None and self.cold.may_take_older:
            self.cold.may_take_older = False
            self._moving = repacking.moving(self.index, self.log, self.compact_revision, self._as_kept_record)
        if self._moving is not None and not repacking.do_some(self._moving, limit):
            self._moving = None
        return self._moving is not None

    def _as_kept_record(self, record: Record | CompressedRecord) -> KeptRecord:
        return self.cold.kept(record, self.plain_bytes)

    def dismantle(self, limit: int) -> bool:
        """Free about `limit` records of a store that is no longer in use, and return whether any remain."""
        self._repacking = self._moving = None  # they refer to the store
        self.log.drop_last(limit)
        return self.index.drop_some(limit) or len(self.log) > 0

    # -- execution --

    def _advance_revision(self) -> None:
        if self.log.last_revision > self.revision:
            self.revision += 1

    def _execute(self, plan: Plan, revision: int) -> TxnResponse:
        responses: list[RangeResponse | PutResponse | DeleteRangeResponse | TxnResponse] = []
        for step in plan.steps:
            if isinstance(step, PutRequest):  # `match` is slow
                responses.append(self._put(step, revision))
            elif isinstance(step, RangeRequest):
                responses.append(self._range(step, self._written(revision)))
            elif isinstance(step, DeleteRangeRequest):
                responses.append(self._delete(step, revision))
            else:
                responses.append(self._execute(step, revision))
        return TxnResponse(self._written(revision), plan.succeeded, responses)

    def _execute_in_steps(self, plan: Plan, revision: int) -> Steps[TxnResponse]:
        responses: list[RangeResponse | PutResponse | DeleteRangeResponse | TxnResponse] = []
        for step in plan.steps:
            match step:
                case PutRequest():
                    responses.append(self._put(step, revision))
                case RangeRequest():
                    now = self._written(revision)
                    at = read_revision(step.revision, now, self.compact_revision)
                    responses.append((yield from reading_range(self.index, self.log, step, at, now)))
                case DeleteRangeRequest():
                    responses.append((yield from self._delete_in_steps(step, revision)))
                case Plan():
                    responses.append((yield from self._execute_in_steps(step, revision)))
            yield
        return TxnResponse(self._written(revision), plan.succeeded, responses)

    def _read_plan_in_steps(self, plan: Plan, now: int, compacted: int) -> Steps[TxnResponse]:
        responses: list[RangeResponse | PutResponse | DeleteRangeResponse | TxnResponse] = []
        for step in plan.steps:
            if responses:
                yield
            if isinstance(step, Plan):
                responses.append((yield from self._read_plan_in_steps(step, now, compacted)))
            else:
                assert isinstance(step, RangeRequest)
                revision = read_revision(step.revision, now, compacted)
                responses.append((yield from reading_range(self.index, self.log, step, revision, now)))
        return TxnResponse(now, plan.succeeded, responses)

    def _written(self, revision: int) -> int:
        """Return the revision that a read inside the running transaction sees: the transaction's own `revision`
        once it has written, else the store's.
        """
        return revision if self.log.last_revision == revision else self.revision

    def _range(self, request: RangeRequest, now: int) -> RangeResponse:
        revision = read_revision(request.revision, now, self.compact_revision)
        return read_range(self.index, self.log, request, revision, now)

    def _put(self, request: PutRequest, revision: int) -> PutResponse:
        key = request.key
        before = self.index.current(key)
        value = request.value
        lease = request.lease
        if before is None:
            record = Record(key, value, revision, revision, 1, lease)
        else:
            if request.ignore_value:
                value = before.value
            old_lease = before.lease
            if request.ignore_lease:
                lease = old_lease
            record = Record(key, value, before.create_revision, revision, before.version + 1, lease)
            if old_lease and old_lease != lease:
                self.leases.detach(old_lease, key)
        if lease:
            self.leases.attach(lease, key)
        self._write(record, before)
        return PutResponse(revision, before.plain() if request.prev_kv and before else None)

    def _delete(self, request: DeleteRangeRequest, revision: int) -> DeleteRangeResponse:
        """Delete one key."""
        before = self._delete_key(request.key, revision)
        previous = [before.plain()] if before and request.prev_kv else []
        return DeleteRangeResponse(self._written(revision), 1 if before else 0, previous)

    def _delete_in_steps(self, request: DeleteRangeRequest, revision: int) -> Steps[DeleteRangeResponse]:
        if not request.range_end:
            return self._delete(request, revision)
        response = DeleteRangeResponse(0)
        key = request.key
        while True:
            keys, following = self.index.slice(key, request.range_end, slices.SLICE_KEYS)
            previous = self._delete_run(keys, revision)
            response.deleted += len(previous)
            if request.prev_kv:
                response.prev_kvs += plain(previous)
            if following is None:
                response.revision = self._written(revision)
                return response
            key = following
            yield

    def _delete_run(self, keys: list[bytes], revision: int) -> list[KeptRecord]:
        """Delete all live keys of some range together, and return their last records."""
        previous = self.index.all_current(keys)
        for record in previous:
            if lease := record.lease:
                self.leases.detach(lease, record.key)
        deletions = [Record(key, b"", 0, revision, 0) for key in keys]
        self.index.insert_deletions(deletions)
        self.log.extend(deletions, rolling_hashes(deletions, self.log.last_hash))
        self.count(deletions)
        self._events += map(Event, deletions, previous)
        return previous

    def _delete_keys(self, keys: Sequence[bytes], revision: int) -> list[KeptRecord]:
        return [before for key in keys if (before := self._delete_key(key, revision)) is not None]

    def _delete_key(self, key: bytes, revision: int) -> KeptRecord | None:
        before = self.index.current(key)
        if before is None:
            return None
        if before.lease:
            self.leases.detach(before.lease, key)
        self._write(Record(key, b"", 0, revision, 0), before)
        return before

    def _write(self, record: Record, before: KeptRecord | None) -> None:
        assert record.create_revision <= record.mod_revision
        kept = self.kept(record)
        self.index.insert(kept)
        self.log.append(record, kept)
        payload_bytes = len(record.key) + len(record.value)  # This is `count`, which is slow for one record.
        self.size_bytes += payload_bytes + RECORD_OVERHEAD_BYTES if record.version else DELETION_BYTES
        self.plain_bytes += payload_bytes + MEMORY_OVERHEAD_BYTES
        self._events.append(Event(record, before))
