"""The replicated state machine: keys, leases, alarms, users and sessions behind the engine's interface.

`apply` turns one log entry into results and watch events. Whatever it does depends on the entry and the
state alone. What it tells the outside, that a lease was renewed or is gone, that a token counts or a user's
no longer do, goes through observers, and nothing comes back.

`start` does the same, but leaves an entry that touches a range of keys to be applied in slices. Readers and
watchers see each of its commands as a whole or not at all; a snapshot must wait while the machine `is_midway`.
`machine_snapshot` has the format of snapshots.
"""

from collections.abc import Callable, Generator, Iterable, Sequence
from contextlib import closing
from sys import maxsize
from types import GeneratorType
from typing import Protocol

import msgspec

from balsa_base.program.histogram import exponential
from balsa_base.program.scratch import ScratchSpace
from balsa_store import data_version
from balsa_store.auth import authorize
from balsa_store.auth import messages as auth
from balsa_store.auth.errors import OldRevision, UserEmpty
from balsa_store.auth.table import AuthTable
from balsa_store.data_version import Capability
from balsa_store.errors import Corrupt
from balsa_store.lease.table import Lease, LeaseTable, Stamp
from balsa_store.mvcc import loader, slices
from balsa_store.mvcc.errors import NoSpace, RequestError
from balsa_store.mvcc.messages import (
    CompactionRequest,
    DeleteRangeRequest,
    PutRequest,
    Refusal,
    Response,
    TxnRequest,
)
from balsa_store.mvcc.slices import Steps
from balsa_store.mvcc.store import MvccStore
from balsa_store.mvcc.txn import MAX_TXN_OPS
from balsa_store.raft.interface import Loading
from balsa_store.state import log_commands as c
from balsa_store.state import machine_snapshot
from balsa_store.state.machine_snapshot import Alarm, MachineView
from balsa_store.state.sessions import SessionTable
from balsa_store.state.timings import Timings
from balsa_store.watch.hub import WatchHub

RELEASE_STEP = 500  # compacted changes freed before other requests get their turn
SMALL_RECORD_BYTES = 256  # In a snapshot, this much of a large value costs about as much as one more record.


class LeaseResult(msgspec.Struct, tag=True):
    revision: int
    id: int
    ttl_s: int


class AlarmResult(msgspec.Struct):
    revision: int
    alarms: list[Alarm]


Result = (
    Response | LeaseResult | list[LeaseResult] | AlarmResult | auth.AuthResult | RequestError | Refusal | None
)


_APPLY_BOUNDS_S = exponential(0.0001, 2, 20)  # etcd's buckets
_encode = msgspec.msgpack.Encoder().encode
_decode_result = msgspec.msgpack.Decoder(Response | LeaseResult | Refusal).decode


class LeaseObserver(Protocol):
    def renewed(self, lease: Lease) -> None: ...

    def removed(self, id: int) -> None: ...

    def replaced(self, leases: Iterable[Lease]) -> None: ...

    def time_recorded(self, elapsed_s: float) -> None: ...

    def time_asked(self) -> None: ...


class AuthObserver(Protocol):
    def assigned(self, user: str, token_digest: bytes) -> None: ...

    def revoked(self, user: str) -> None: ...

    def disabled(self) -> None: ...

    def replaced(self) -> None: ...


class StoreMachine:
    def __init__(
        self,
        observer: LeaseObserver,
        auth_observer: AuthObserver | None = None,
        scratch: ScratchSpace | None = None,
        timer: Callable[[], float] = float,
    ) -> None:
        """Create an empty state. With `scratch`, a large store keeps its values in files there. The `timer` serves
        only `apply_times`, and never changes a result."""
        self._scratch = scratch
        self.leases = LeaseTable()
        self.store = MvccStore(self.leases, scratch)
        self.hub = WatchHub(self.store)
        self.alarms: set[Alarm] = set()
        self.downgrade = ""  # the target version of an enabled downgrade
        self.auth = AuthTable()
        self.version = data_version.PROTOCOL_VERSION  # the version that every member must be able to read
        self.sessions = SessionTable()
        self.is_midway = False  # true between two slices of an entry
        self._retired: list[MvccStore] = []  # replaced by snapshots; large ones are freed in steps
        self._observer = observer
        self._auth_observer = auth_observer
        self._timer = timer
        self.apply_times = Timings(_APPLY_BOUNDS_S)
        self.on_auth_command: Callable[[], None] = lambda: None

    # -- StateMachine --

    def apply(self, index: int, commands: Sequence[bytes]) -> Sequence[Result]:
        results = self.start(index, commands)
        return results if isinstance(results, list) else slices.finished(results)

    def start(self, index: int, commands: Sequence[bytes]) -> list[Result] | Steps[list[Result]]:
        """Apply the commands of a Raft log entry and return their results, or return a generator that finishes a
        long entry in slices. The caller must advance that generator at once.
        """
        results: list[Result] = []
        for data in commands:
            result = self._apply(c.decode(data))
            if type(result) is GeneratorType:
                return self._applying(results, result, commands[len(results) + 1 :])
            results.append(result)  # type: ignore[arg-type]  # `isinstance` would narrow it, but is slower
        self.hub.notify(self.store.take_events())
        return results

    def snapshot(self) -> MachineView:
        assert not self.is_midway, "a snapshot of a part of an entry"
        return MachineView(self, self.has(data_version.COLUMN_SNAPSHOTS))

    def count_changes(self) -> tuple[int, int]:
        """Return a count of key changes, which only a restore resets, and the cost of a snapshot in records."""
        store = self.store
        records = max(len(store.log), len(store.index), store.size_bytes // SMALL_RECORD_BYTES)
        return store.log.dropped + len(store.log), records

    def restore(self, chunks: Iterable[bytes]) -> None:
        put_in_place = slices.finished(self.load(chunks))
        put_in_place()

    def load(self, chunks: Iterable[bytes]) -> Loading:
        """Build a new state from a snapshot's chunks, yielding between them, and return a function that swaps it
        in. A damaged snapshot leaves the old state in place. Raises Damaged.
        """
        head, keys = machine_snapshot.read(chunks)
        table = LeaseTable.load(head.leases)
        if data_version.LEASE_STAMPS.is_in(head.version):
            table.agree_on_stamps(head.last_serial, head.serials)
        table.keeps_time = data_version.LEASE_TIME.is_in(head.version)
        table.time_records = head.time_records
        table.time_ms = head.time_ms
        store = yield from loader.loading(keys, table, self._scratch)

        def put_in_place() -> None:
            self._retired.append(self.store)
            self.leases = table
            self.store = store
            self.alarms = set(head.alarms)
            known_revision = self.auth.revision
            self.auth = AuthTable(head.users)
            if self.auth.revision != known_revision:
                self.hub.pause_unconfirmed()
                if self._auth_observer is not None:
                    self._auth_observer.replaced()
            self.downgrade = head.downgrade
            self.version = head.version
            self.sessions = SessionTable(head.session_clock, head.sessions)
            self.is_midway = False
            self.hub.reset(store)
            self._observer.replaced(table)

        return put_in_place

    def release_some(self, limit: int) -> bool:
        """Free about `limit` records of compacted history, or of a store that a snapshot has replaced. Return False
        when there is nothing more to free.
        """
        if not self._retired or self._retired[-1].is_in_use:
            return self.store.release_some(limit)
        if not self._retired[-1].dismantle(limit):
            self._retired.pop()
        return True

    # -- commands --

    def has(self, capability: Capability) -> bool:
        return capability.is_in(self.version)

    def has_alarm(self, kind: c.AlarmType) -> bool:
        return any(alarm == kind for _, alarm in self.alarms)

    def _applying(
        self, results: list[Result], work: Steps[Result], rest: Sequence[bytes]
    ) -> Steps[list[Result]]:
        """Finish applying a log entry in slices: run the current command's `work`, then the commands in `rest`.
        Return the results of all its commands.
        """
        self.is_midway = True
        results.append((yield from self._publishing(work)))
        for data in rest:
            result = self._apply(c.decode(data))
            if isinstance(result, Generator):
                result = yield from self._publishing(result)
            results.append(result)
        self.hub.notify(self.store.take_events())
        self.is_midway = False
        return results

    def _publishing(self, work: Steps[Result]) -> Steps[Result]:
        """Run one command's `work` step by step, collecting its events, and publish them to the watchers at
        the end. Return the command's result or its RequestError."""
        self.hub.notify(self.store.take_events())
        result: Result
        with closing(work):
            try:
                while True:
                    next(work)
                    self.hub.gather(self.store.take_events())
                    yield
            except StopIteration as end:
                result = end.value
            except RequestError as error:
                result = error
        self.hub.gather(self.store.take_events())
        self.hub.publish()
        yield  # pause here, since many short ranges in one entry add up
        return result

    def _apply(self, command: c.Command) -> Result | Steps[Result]:
        began = self._timer()
        result: Result | Steps[Result]
        try:
            if type(command) is c.Named:
                return self._apply_once(command)
            if self.auth.enabled or isinstance(command, auth.As):
                command = self._authorized(command)
            if self.alarms:
                self._refuse_under_alarm(command)
            if isinstance(command, PutRequest):  # nearly all are one of these two, and `match` is slow
                result = self.store.put(command)
            elif isinstance(command, TxnRequest):
                max_ops = maxsize if self.has(data_version.LARGE_TRANSACTIONS) else MAX_TXN_OPS
                result = self.store.start_txn(command, max_ops)
            else:
                result = self._execute(command)
        except RequestError as error:
            self.apply_times.observe(type(command), False, self._timer() - began)
            return error
        if type(result) is GeneratorType:
            return self._timing(type(command), began, result)
        self.apply_times.observe(type(command), True, self._timer() - began)
        return result

    def _timing(self, kind: type, began: float, work: Steps[Result]) -> Steps[Result]:
        has_succeeded = False
        try:
            result = yield from work
            has_succeeded = True
            return result
        finally:
            self.apply_times.observe(kind, has_succeeded, self._timer() - began)

    def _apply_once(self, named: c.Named) -> Result | Steps[Result]:
        """Apply a write that has a session and a sequence number, or return its recorded result if it is a repeat.

        Errors are recorded too: a repeat must not succeed after its client was told of a failure.
        """
        kept = self.sessions.recall(named.session, named.number, named.acknowledged)
        if kept is not None:
            repeated: Result = _decode_result(kept)
            return repeated
        result = self._apply(c.decode(named.command))
        if type(result) is GeneratorType:
            return self._recording(named, result)
        return self._record(named, result)  # type: ignore[arg-type]  # as in `start`

    def _recording(self, named: c.Named, work: Steps[Result]) -> Steps[Result]:
        try:
            return self._record(named, (yield from work))
        except RequestError as error:
            return self._record(named, error)

    def _record(self, named: c.Named, result: Result) -> Result:
        if isinstance(result, RequestError):
            result = Refusal(int(result.code), str(result))
        self.sessions.record(named.session, named.number, _encode(result))
        return result

    def _authorized(self, command: c.Command) -> c.Command:
        """Unwrap a command and check that its user may issue it. Raises AuthError.

        A command without a user may only do what members do on their own.
        """
        if not isinstance(command, auth.As):
            if isinstance(command, _NEEDS_USER):
                raise UserEmpty  # proposed by a member that did not know of authentication yet
            if isinstance(command, c.LeaseRenew) and self.has(data_version.RENEWALS_NEED_A_USER):
                raise UserEmpty
            return command
        inner = c.decode(command.command)
        if self.auth.enabled:
            if command.auth_revision != self.auth.revision:
                raise OldRevision
            self._check_user(command.user, inner)
        return inner

    def _check_user(self, user: str, command: c.Command) -> None:
        match command:
            case PutRequest() | DeleteRangeRequest() | TxnRequest():
                authorize.check(self.auth, user, command, self.leases.keys_of)
            case c.LeaseRevoke():
                authorize.check_lease(self.auth, user, self.leases.keys_of(command.id))
            case _ if isinstance(command, auth.ManagementCommand):
                self.auth.check_admin(user)

    def _execute(self, command: c.Command) -> Result | Steps[Result]:
        match command:
            case DeleteRangeRequest():
                return self.store.deleting(command) if command.range_end else self.store.delete_range(command)
            case CompactionRequest():
                return self.store.compact(command)
            case c.SetAlarm():
                return self._set_alarm(command)
            case c.NoSpaceUnlessCompacted():
                if command.compact_revision == self.store.compact_revision:
                    self.alarms.add((command.member_id, "NOSPACE"))
            case c.EnableConditions():
                self._switch_to(data_version.CONDITIONAL_COMMANDS.since)
            case c.SetDowngrade():
                self.downgrade = command.target
            case c.SetVersion() | c.EnableVersion():
                self._switch_to(command.version)
            case c.OpenSession():
                self.sessions.open(command.id)
            case c.ExpireSessions():
                self.sessions.expire(command.since)
            case _ if isinstance(command, auth.AuthCommand):
                return self._change_auth(command)
            case _:
                return self._lease(command)
        return None

    def _switch_to(self, wanted: int) -> None:
        version = data_version.raised(self.version, wanted)
        if not data_version.is_readable(version):
            raise c.UnknownCommand(f"the cluster needs version {version}: this member is older")
        if not self.has(data_version.LEASE_STAMPS) and data_version.LEASE_STAMPS.is_in(version):
            self.leases.agree_on_stamps()
        self.leases.keeps_time = data_version.LEASE_TIME.is_in(version)
        self.version = version

    def _lease(self, command: c.Command) -> Result | Steps[Result]:
        match command:
            case c.LeaseGrant():
                return self._renewed(self.leases.grant(command.id, command.ttl_s))
            case c.LeaseRenew():
                return self._renewed(self.leases.renew(command.id))
            case c.RenewLeases():
                return list(map(self._renew_if_exists, command.ids))
            case c.LeaseRevoke():
                return self._revoke(command.id)
            case c.ExpireIfUnchanged():
                if self.leases.stamp(command.id) == command.stamp:
                    return self._revoke(command.id)
            case c.ExpireLeases():
                return self._expire_together(command.leases)
            case c.RecordLeaseTime():
                if self.leases.record_time(command.number, command.elapsed_ms, command.remaining_ms):
                    self._observer.time_recorded(command.elapsed_ms / 1000)
                    return LeaseResult(self.store.revision, 0, 0)
            case c.AskLeaseTime():
                self._observer.time_asked()
            case c.CheckpointIfUnchanged():
                for id, stamp, remaining_s in command.remaining:
                    if self.leases.stamp(id) == stamp:
                        self.leases.checkpoint(id, remaining_s)
            case _ if self.has(data_version.LEASE_STAMPS):
                pass  # a command without a stamp was proposed before the switch, and may be outdated
            case c.LeaseExpire():
                if self.leases.is_due(command.id, command.renewals):
                    return self._revoke(command.id)
            case c.LeaseCheckpoint():
                for id, remaining_s in command.remaining:
                    self.leases.checkpoint(id, remaining_s)
        return None

    def _renew_if_exists(self, id: int) -> LeaseResult:
        if self.leases.exists(id):
            return self._renewed(self.leases.renew(id))
        return LeaseResult(self.store.revision, id, 0)

    def _renewed(self, lease: Lease) -> LeaseResult:
        self._observer.renewed(lease)
        return LeaseResult(self.store.revision, lease.id, lease.ttl_s)

    def _revoke(self, id: int) -> LeaseResult | Steps[LeaseResult]:
        keys = self.leases.remove(id).keys
        self._observer.removed(id)
        if len(keys) > slices.SLICE_KEYS:
            return self._revoking(id, keys)
        return LeaseResult(self.store.delete_keys(list(keys)) if keys else self.store.revision, id, 0)

    def _expire_together(self, leases: list[tuple[int, Stamp]]) -> list[LeaseResult]:
        """Revoke each lease that still has its stamp. One that would take several slices needs its own command."""
        results = []
        for id, stamp in leases:
            if self.leases.stamp(id) == stamp and len(self.leases.keys_of(id)) <= slices.SLICE_KEYS:
                result = self._revoke(id)
                assert isinstance(result, LeaseResult)
                results.append(result)
        return results

    def _revoking(self, id: int, keys: set[bytes]) -> Steps[LeaseResult]:
        listed = yield from slices.listing(keys)  # nothing changes the keys of a lease that is gone
        return LeaseResult((yield from self.store.deleting_keys(listed)), id, 0)

    def _set_alarm(self, command: c.SetAlarm) -> AlarmResult:
        """Raise or clear alarms. When clearing, NONE stands for every kind and member 0 for every member, as in
        etcd.
        """
        if command.active:
            alarms = {(command.member_id, command.alarm)}
            self.alarms |= alarms
        else:
            alarms = {
                (member, kind)
                for member, kind in self.alarms
                if command.alarm in ("NONE", kind) and command.member_id in (0, member)
            }
            self.alarms -= alarms
        return AlarmResult(self.store.revision, sorted(alarms))

    def _change_auth(self, command: auth.AuthCommand) -> auth.AuthResult:
        known_revision = self.auth.revision
        self.auth.apply(command)
        self.on_auth_command()
        if self.auth.revision != known_revision:
            self.hub.notify(self.store.take_events())
            self.hub.pause_unconfirmed()
        if self._auth_observer is not None:
            match command:
                case auth.AssignToken():
                    self._auth_observer.assigned(command.user, command.token_digest)
                case auth.UserDelete() | auth.UserChangePassword():
                    self._auth_observer.revoked(command.name)
                case auth.Disable():
                    self._auth_observer.disabled()
        return auth.AuthResult(self.store.revision)

    def _refuse_under_alarm(self, command: c.Command) -> None:
        if isinstance(command, _ALLOWED_UNDER_ALARM):
            return
        if isinstance(command, auth.ManagementCommand) and self.has(data_version.ACCOUNTS_UNDER_ALARM):
            return
        if self.has_alarm("CORRUPT"):
            raise Corrupt
        if self.has_alarm("NOSPACE") and needs_space(command):
            raise NoSpace


_ALLOWED_UNDER_ALARM = (
    c.SetAlarm
    | c.NoSpaceUnlessCompacted
    | c.EnableConditions
    | c.EnableVersion
    | c.RecordLeaseTime
    | c.AskLeaseTime
    | c.LeaseRenew
    | c.RenewLeases
    | c.LeaseCheckpoint
    | c.CheckpointIfUnchanged
    | auth.AssignToken  # an administrator has to log in to clear the alarm
)
_NEEDS_USER = (
    PutRequest
    | DeleteRangeRequest
    | TxnRequest
    | c.LeaseRevoke
    | c.RenewLeases
    | c.SetVersion
    | c.OpenSession
    | auth.ManagementCommand
)


def needs_space(command: c.Command) -> bool:
    """Tell whether a command adds data. Deletes and compactions do not, so they work when the quota is full."""
    if isinstance(command, TxnRequest):
        return any(
            op.request_put is not None or (op.request_txn is not None and needs_space(op.request_txn))
            for op in (*command.success, *command.failure)
        )
    return isinstance(command, PutRequest | c.LeaseGrant)
