"""The format of the state machine's snapshots.

    snapshot = (kind:u8 chunk)*      kinds: alarms, users, downgrade, version, sessions, leases, serials,
                                     lease time, keys

The chunks of version, sessions, serials and lease time are left out until all members read them (see
`balsa_store.data_version`).
"""

from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import Protocol

import msgspec

from balsa_store import data_version
from balsa_store.auth import messages as auth
from balsa_store.auth.table import AuthTable
from balsa_store.lease.table import Lease, LeaseTable
from balsa_store.mvcc import snapshot
from balsa_store.mvcc.store import MvccStore
from balsa_store.state import log_commands as c
from balsa_store.state.sessions import Session, SessionTable

LEASES_PER_CHUNK = 1000

Alarm = tuple[int, c.AlarmType]  # member id, kind

_ALARMS = b"A"
_USERS = b"U"
_LEASES = b"L"
_KEYS = b"K"
_DOWNGRADE = b"D"
_VERSION = b"V"
_SESSION = b"S"
_SERIALS = b"N"
_LEASE_TIME = b"T"
_encode = msgspec.msgpack.Encoder().encode
_decode_alarms = msgspec.msgpack.Decoder(list[Alarm]).decode
_decode_users = msgspec.msgpack.Decoder(auth.AuthState).decode
_decode_leases = msgspec.msgpack.Decoder(list[Lease]).decode
_decode_serials = msgspec.msgpack.Decoder(tuple[int, list[tuple[int, int]]]).decode  # (the last, by lease)
_decode_version = msgspec.msgpack.Decoder(tuple[int, int]).decode  # (version, the sessions' clock)
_decode_lease_time = msgspec.msgpack.Decoder(tuple[int, int]).decode  # (the records, milliseconds)
_decode_session = msgspec.msgpack.Decoder(Session).decode


class State(Protocol):
    """The parts of the state machine that a snapshot holds."""

    alarms: set[Alarm]
    auth: AuthTable
    downgrade: str
    version: int
    sessions: SessionTable
    leases: LeaseTable
    store: MvccStore


class MachineView:
    """The state at one moment, in chunks; see `MvccView` for why that costs nothing."""

    def __init__(self, machine: State, has_columns: bool) -> None:
        self._alarms = sorted(machine.alarms)
        self._users = None if machine.auth.is_pristine else machine.auth.dump()
        self._downgrade = machine.downgrade
        self._version = machine.version
        self._session_clock = machine.sessions.clock
        self._sessions = machine.sessions.dump()
        self._leases = machine.leases.dump()
        self._last_serial = machine.leases.last_serial
        self._serials = machine.leases.serials.copy()
        self._lease_time = machine.leases.time_records, machine.leases.time_ms
        self._keys = snapshot.MvccView(machine.store, has_columns)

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
            if data_version.LEASE_TIME.is_in(self._version):
                yield _LEASE_TIME + _encode(self._lease_time)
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
            group = []
            size_bytes = 0
    if group:
        yield group


class Head:
    """The parts of a snapshot that come before the keys."""

    def __init__(self) -> None:
        self.alarms: list[Alarm] = []
        self.users: auth.AuthState | None = None
        self.leases: list[Lease] = []
        self.last_serial = 0
        self.serials: list[tuple[int, int]] = []
        self.time_records = 0
        self.time_ms = 0
        self.downgrade = ""
        self.version = data_version.PROTOCOL_VERSION
        self.session_clock = 0
        self.sessions: list[Session] = []


def _split(chunks: Iterable[bytes], head: Head) -> Iterator[memoryview]:
    """Yield the key-value chunks of a snapshot, and decode its other chunks, such as leases, users and alarms, into
    `head`. Raises Damaged.
    """
    for chunk in chunks:
        kind = chunk[:1]
        body = memoryview(chunk)[1:]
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
            elif kind == _LEASE_TIME:
                head.time_records, head.time_ms = _decode_lease_time(body)
            elif kind == _DOWNGRADE:
                head.downgrade = str(body, "utf-8")
            elif kind == _VERSION:
                head.version, head.session_clock = _decode_version(body)
            elif kind == _SESSION:
                head.sessions.append(_decode_session(body))
            else:
                raise snapshot.Damaged(f"the snapshot has a chunk of unknown kind {kind!r}")
        except (msgspec.MsgspecError, UnicodeDecodeError) as error:
            raise snapshot.Damaged(f"a chunk of the snapshot cannot be read: {error}") from error


def read(chunks: Iterable[bytes]) -> tuple[Head, Iterator[memoryview]]:
    """Decode the chunks that come before the keys, and return them with the chunks of the keys. Raises Damaged."""
    head = Head()
    keys = _split(chunks, head)
    first = next(keys, None)
    return head, chain(() if first is None else (first,), keys)
