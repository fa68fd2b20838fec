"""Builds a state machine from the buckets of an etcd database; see `etcd_buckets`."""

from collections import deque
from collections.abc import Iterator, Mapping
from itertools import chain
from typing import Annotated

import msgspec

from balsa_base.encodings.protobuf import Malformed
from balsa_store.auth import messages as auth
from balsa_store.auth.table import AuthTable
from balsa_store.backup import etcd_keys
from balsa_store.backup.etcd_buckets import NUMBER
from balsa_store.bbolt.reader import Reader
from balsa_store.lease.table import Lease, LeaseTable
from balsa_store.mvcc.index import TO_THE_END
from balsa_store.mvcc.loader import rebuild
from balsa_store.mvcc.messages import Record
from balsa_store.mvcc.snapshot import Damaged
from balsa_store.mvcc.store import FIRST_REVISION
from balsa_store.protobuf.reader import declare, read
from balsa_store.state.lease_keeper import LeaseKeeper
from balsa_store.state.log_commands import AlarmType
from balsa_store.state.machine import StoreMachine
from balsa_store.state.machine_snapshot import Alarm


class _Lease(msgspec.Struct):
    id: int = 0
    ttl_s: int = 0
    remaining_s: int = 0


class _User(msgspec.Struct):
    name: str = ""
    password: bytes = b""
    roles: list[str] = msgspec.field(default_factory=list)


class _Role(msgspec.Struct):
    name: str = ""
    permissions: list[auth.Permission] = msgspec.field(default_factory=list)


class _Alarm(msgspec.Struct):
    member_id: Annotated[int, msgspec.Meta(ge=0)] = 0
    alarm: AlarmType = "NONE"


declare(_Lease, "id:1 ttl_s:2 remaining_s:3")
declare(_User, "name:1 password:2 roles:3")
declare(_Role, "name:1 permissions:2")
declare(auth.Permission, "type:1 key:2 range_end:3")
declare(_Alarm, "member_id:1 alarm:2")


def restore(reader: Reader) -> StoreMachine:
    """Build the state machine from an etcd snapshot. Raises Damaged, BadFile."""
    _require_keys(reader)
    try:
        machine = StoreMachine(LeaseKeeper(lambda: 0.0))
        machine.leases = LeaseTable.load(_leases(reader))
        machine.auth = AuthTable(_auth(reader))
        machine.alarms = set(_alarms(reader))
        _keys(reader, machine)
    except (Malformed, UnicodeDecodeError) as error:
        raise Damaged(f"an entry cannot be read: {error}") from error
    return machine


def accounts(reader: Reader) -> auth.AuthState:
    """Read only the users and roles of an etcd snapshot. Raises Damaged, BadFile."""
    try:
        return _auth(reader)
    except (Malformed, UnicodeDecodeError) as error:
        raise Damaged(f"an entry cannot be read: {error}") from error


def of_values(values: Mapping[bytes, bytes], revision: int) -> StoreMachine:
    """Build a state machine without history, in which these keys and values were written after `revision`."""
    first = max(revision, FIRST_REVISION) + 1
    base = [Record(key, values[key], number, number, 1) for number, key in enumerate(sorted(values), first)]
    revision = first + len(base)
    machine = StoreMachine(LeaseKeeper(lambda: 0.0))
    machine.store = rebuild(revision, revision, base, (), machine.leases)
    return machine


def bump_revision(machine: StoreMachine, by: int) -> None:
    """Raise the revision and drop the history, so that clients which remember a revision read all keys again.
    Raises Damaged."""
    old = machine.store
    if old.revision + by >= 2**63:
        raise Damaged(f"revision {old.revision} cannot be raised by {by}, because a revision has 63 bits")
    live = filter(None, map(old.index.current, old.index.live_keys(b"", TO_THE_END)))
    machine.store = rebuild(
        old.revision + by, old.revision + by, (entry.plain() for entry in live), (), machine.leases
    )


def last_revision(reader: Reader) -> int:
    """Return the revision of an etcd snapshot without loading its keys. Raises Damaged, BadFile."""
    _require_keys(reader)
    last = deque(reader.entries(b"key"), maxlen=1)
    return max(etcd_keys.parse_revision(last[0][0])[0] if last else FIRST_REVISION, _compact_revision(reader))


def _require_keys(reader: Reader) -> None:
    if b"key" not in reader.buckets:
        raise Damaged("the file does not contain keys, so it is not a snapshot of an etcd")


def _compact_revision(reader: Reader) -> int:
    compacted = dict(reader.entries(b"meta")).get(b"scheduledCompactRev", b"")
    return etcd_keys.parse_revision(compacted)[0] if compacted else 0


def _keys(reader: Reader, machine: StoreMachine) -> None:
    compact_revision = _compact_revision(reader)
    base: dict[bytes, Record] = {}
    log: list[Record] = []
    newest = FIRST_REVISION
    for record in etcd_keys.records(reader.entries(b"key")):
        newest = record.mod_revision
        if not record.key:
            continue  # the revision was raised, by `etcdutl snapshot restore --bump-revision`
        if record.mod_revision >= compact_revision:
            log.append(record)
        elif record.version:
            base[record.key] = record
        else:
            base.pop(record.key, None)
    store = rebuild(max(newest, compact_revision), compact_revision, base.values(), log, machine.leases)
    for record in chain(base.values(), log):
        if record.lease and machine.leases.exists(record.lease):
            live = store.index.current(record.key)
            if live is not None and live.mod_revision == record.mod_revision:
                machine.leases.attach(record.lease, record.key)
    machine.store = store


def _leases(reader: Reader) -> Iterator[Lease]:
    for _, value in reader.entries(b"lease"):
        lease = read(_Lease, value)
        yield Lease(lease.id, lease.ttl_s, 0, lease.remaining_s)


def _alarms(reader: Reader) -> Iterator[Alarm]:
    for name, _ in reader.entries(b"alarm"):
        alarm = read(_Alarm, name)
        yield alarm.member_id, alarm.alarm


def _auth(reader: Reader) -> auth.AuthState:
    settings = dict(reader.entries(b"auth"))
    revision = settings.get(b"authRevision", b"")
    users = [read(_User, value) for _, value in reader.entries(b"authUsers")]
    roles = [read(_Role, value) for _, value in reader.entries(b"authRoles")]
    return auth.AuthState(
        settings.get(b"authEnabled") == b"\x01",
        NUMBER.unpack(revision)[0] if len(revision) == NUMBER.size else 1,
        [auth.User(user.name, user.password, sorted(user.roles)) for user in users],
        [auth.Role(role.name, list(role.permissions)) for role in roles],
    )
