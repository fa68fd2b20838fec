"""The replicated state machine: keys, leases, alarms, users and sessions behind the engine's interface.

`apply` turns one log entry into results and watch events. Whatever it does depends on the entry and the
state alone. What it tells the outside, that a lease was renewed or is gone, that a token counts or a user's
no longer do, goes through observers, and nothing comes back.

`start` does the same, but leaves an entry that touches a range of keys to be applied in slices. Readers and
watchers see each of its commands as a whole or not at all; a snapshot must wait while the machine `is_midway`.

    snapshot = (kind:u8 chunk)*      kinds: alarms, users, downgrade, version, sessions, leases, serials, keys

The chunks of version, sessions and serials are left out until all members read them (see `named_writes`, `leases`).
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing
from itertools import islice
from sys import maxsize
from types import GeneratorType
from typing import Protocol

import msgspec

from component_base.program.scratch import ScratchSpace
from store import data_version
from store.api import commands as c
from store.api.errors import Corrupt
from store.api.sessions import Session, SessionTable
from store.auth import authorize
from store.auth import messages as auth
from store.auth.errors import OldRevision, UserEmpty
from store.auth.table import AuthTable
from store.client.channel_codec import Refusal
from store.data_version import Capability
from store.lease.table import Lease, LeaseTable
from store.mvcc import slices, snapshot
from store.mvcc.errors import NoSpace, RequestError
from store.mvcc.messages import (
    CompactionRequest,
    DeleteRangeRequest,
    PutRequest,
    Response,
    TxnRequest,
)
from store.mvcc.slices import Steps
from store.mvcc.store import MvccStore
from store.mvcc.txn import MAX_TXN_OPS
from store.raft.interface import Loading
from store.watch.hub import WatchHub

LEASES_PER_CHUNK = 1000

Alarm = tuple[int, c.AlarmType]  # member id, kind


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


class LeaseObserver(Protocol):
    def renewed(self, lease: Lease) -> None: ...

    def removed(self, id: int) -> None: ...

    def replaced(self, leases: Iterable[Lease]) -> None: ...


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
    ) -> None:
        """Create an empty state. With `scratch`, a large store keeps its values in files there."""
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
        return MachineView(self)

    def restore(self, chunks: Iterable[bytes]) -> None:
        put_in_place = snapshot.finished(self.load(chunks))
        put_in_place()

    def load(self, chunks: Iterable[bytes]) -> Loading:
        """Build a new state from a snapshot's chunks, yielding between them, and return a function that swaps it
        in. A damaged snapshot leaves the old state in place. Raises Damaged.
        """
        head = _Head()
        keys = _split(chunks, head)
        first = next(keys, None)
        table = LeaseTable.load(head.leases)
        if data_version.LEASE_STAMPS.is_in(head.version):
            table.agree_on_stamps(head.last_serial, head.serials)
        store = yield from snapshot.loading(_prepend(first, keys), table, self._scratch)

        def put_in_place() -> None:
            self._retired.append(self.store)
            self.leases, self.store, self.alarms = table, store, set(head.alarms)
            known_revision, self.auth = self.auth.revision, AuthTable(head.users)
            if self.auth.revision != known_revision:
                self.hub.pause_unconfirmed()
                if self._auth_observer is not None:
                    self._auth_observer.replaced()
            self.downgrade = head.downgrade
            self.version, self.sessions = head.version, SessionTable(head.session_clock, head.sessions)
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
        try:
            if type(command) is c.Named:
                return self._apply_once(command)
            if self.auth.enabled or isinstance(command, auth.As):
                command = self._authorized(command)
            if self.alarms:
                self._refuse_under_alarm(command)
            if isinstance(command, PutRequest):  # nearly all are one of these two, and `match` is slow
                return self.store.put(command)
            if isinstance(command, TxnRequest):
                max_ops = maxsize if self.has(data_version.LARGE_TRANSACTIONS) else MAX_TXN_OPS
                return self.store.start_txn(command, max_ops)
            return self._execute(command)
        except RequestError as error:
            return error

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
                self._raise_version(data_version.CONDITIONS_VERSION)
            case c.SetDowngrade():
                self.downgrade = command.target
            case c.SetVersion():
                self._set_version(command.version)
            case c.OpenSession():
                self.sessions.open(command.id)
            case c.ExpireSessions():
                self.sessions.expire(command.since)
            case _ if isinstance(command, auth.AuthCommand):
                return self._change_auth(command)
            case _:
                return self._lease(command)
        return None

    def _set_version(self, version: int) -> None:
        if version > data_version.LATEST_VERSION:
            raise c.UnknownCommand(f"the cluster needs version {version}: this member is older")
        self._raise_version(version)

    def _raise_version(self, version: int) -> None:
        if not self.has(data_version.LEASE_STAMPS) and data_version.LEASE_STAMPS.is_in(version):
            self.leases.agree_on_stamps()
        self.version = max(self.version, version)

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
        return LeaseResult(self.store.delete_keys(list(keys)), id, 0)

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


_ALARMS, _USERS, _LEASES, _KEYS, _DOWNGRADE = b"A", b"U", b"L", b"K", b"D"
_VERSION, _SESSION, _SERIALS = b"V", b"S", b"N"
_encode = msgspec.msgpack.Encoder().encode
_decode_alarms = msgspec.msgpack.Decoder(list[Alarm]).decode
_decode_users = msgspec.msgpack.Decoder(auth.AuthState).decode
_decode_leases = msgspec.msgpack.Decoder(list[Lease]).decode
_decode_serials = msgspec.msgpack.Decoder(tuple[int, list[tuple[int, int]]]).decode  # (the last, by lease)
_decode_version = msgspec.msgpack.Decoder(tuple[int, int]).decode  # (version, the sessions' clock)
_decode_session = msgspec.msgpack.Decoder(Session).decode
_decode_result = msgspec.msgpack.Decoder(Response | LeaseResult | Refusal).decode


class MachineView:
    """The state at one moment, in chunks; see `MvccView` for why that costs nothing."""

    def __init__(self, machine: StoreMachine) -> None:
        self._alarms = sorted(machine.alarms)
        self._users = None if machine.auth.is_pristine else machine.auth.dump()
        self._downgrade = machine.downgrade
        self._version, self._session_clock = machine.version, machine.sessions.clock
        self._sessions = machine.sessions.dump()
        self._leases = machine.leases.dump()
        self._last_serial, self._serials = machine.leases.last_serial, machine.leases.serials.copy()
        self._keys = snapshot.MvccView(machine.store)

    def chunks(self) -> Iterator[bytes]:
        try:
            yield _ALARMS + _encode(self._alarms)
            if self._users is not None:
                yield _USERS + _encode(self._users)
            if self._downgrade:
                yield _DOWNGRADE + self._downgrade.encode()
            if data_version.NAMED_WRITES.is_in(self._version):
                yield _VERSION + _encode((self._version, self._session_clock))
            for session in self._sessions:
                yield _SESSION + _encode(session)
            for leases in _lease_groups(self._leases):
                yield _LEASES + _encode(leases)
            if data_version.LEASE_STAMPS.is_in(self._version):
                serials = iter(self._serials.items())
                for _ in range(len(self._serials) // LEASES_PER_CHUNK + 1):
                    yield _SERIALS + _encode((self._last_serial, list(islice(serials, LEASES_PER_CHUNK))))
            yield from self._keys.chunks(_KEYS)
        finally:
            self.close()

    def close(self) -> None:
        self._keys.close()


def _lease_groups(leases: Iterable[Lease]) -> Iterator[list[Lease]]:
    """Group leases into chunks by their number and the size of their keys. The format cannot split one lease."""
    group: list[Lease] = []
    size_bytes = 0
    for lease in leases:
        group.append(lease)
        size_bytes += sum(map(len, lease.keys))
        if len(group) == LEASES_PER_CHUNK or size_bytes >= snapshot.CHUNK_BYTES:
            yield group
            group, size_bytes = [], 0
    if group:
        yield group


class _Head:
    """The parts of a snapshot that come before the keys."""

    def __init__(self) -> None:
        self.alarms: list[Alarm] = []
        self.users: auth.AuthState | None = None
        self.leases: list[Lease] = []
        self.last_serial = 0
        self.serials: list[tuple[int, int]] = []
        self.downgrade = ""
        self.version, self.session_clock = data_version.PROTOCOL_VERSION, 0
        self.sessions: list[Session] = []


def _split(chunks: Iterable[bytes], head: _Head) -> Iterator[bytes]:
    """Yield the key-value chunks of a snapshot, and decode its other chunks, such as leases, users and alarms, into
    `head`. Raises Damaged.
    """
    for chunk in chunks:
        kind, body = chunk[:1], chunk[1:]
        try:
            if kind == _KEYS:
                yield body
            elif kind == _ALARMS:
                head.alarms += _decode_alarms(body)
            elif kind == _USERS:
                head.users = _decode_users(body)
            elif kind == _LEASES:
                head.leases += _decode_leases(body)
            elif kind == _SERIALS:
                head.last_serial, serials = _decode_serials(body)
                head.serials += serials
            elif kind == _DOWNGRADE:
                head.downgrade = body.decode()
            elif kind == _VERSION:
                head.version, head.session_clock = _decode_version(body)
            elif kind == _SESSION:
                head.sessions.append(_decode_session(body))
            else:
                raise snapshot.Damaged(f"the snapshot has a chunk of unknown kind {kind!r}")
        except (msgspec.MsgspecError, UnicodeDecodeError) as error:
            raise snapshot.Damaged(f"a chunk of the snapshot cannot be read: {error}") from error


def _prepend(first: bytes | None, rest: Iterator[bytes]) -> Iterator[bytes]:
    if first is not None:
        yield first
    yield from rest
