"""The methods and messages of etcd's gRPC API that the workloads use. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from balsa_base.encodings.protobuf import (
    bytes_field,
    fields,
    message_field,
    number_field,
    text_field,
    varint,
)

RANGE, PUT, DELETE_RANGE, TXN = (
    f"/etcdserverpb.KV/{each}" for each in ("Range", "Put", "DeleteRange", "Txn")
)
GRANT, REVOKE, KEEP_ALIVE = (f"/etcdserverpb.Lease/Lease{each}" for each in ("Grant", "Revoke", "KeepAlive"))
LEASES = "/etcdserverpb.Lease/LeaseLeases"
WATCH = "/etcdserverpb.Watch/Watch"
STATUS = "/etcdserverpb.Maintenance/Status"
AUTHENTICATE = "/etcdserverpb.Auth/Authenticate"
NOT_FOUND = 5

_GREATER, _MOD_REVISION = 1, 2


def put(key: bytes, value: bytes, lease: int = 0) -> bytes:
    leased = number_field(3, lease) if lease else b""
    return b"\x0a%b%b\x12%b%b%b" % (varint(len(key)), key, varint(len(value)), value, leased)


def range_(key: bytes, end: bytes = b"", limit: int = 0, serializable: bool = False) -> bytes:
    """Encode a RangeRequest. Without the options it is a DeleteRangeRequest too."""
    return bytes_field(1, key) + bytes_field(2, end) + number_field(3, limit) + number_field(7, serializable)


def puts(pairs: Iterable[tuple[bytes, bytes]]) -> bytes:
    """Encode an etcd transaction that puts all these keys and values."""
    return b"".join(message_field(2, message_field(2, put(key, value))) for key, value in pairs)


def guarded_put(key: bytes, value: bytes) -> bytes:
    """Encode the etcd transaction that an API server sends for an update: compare the key's revision, then
    put, or else read."""
    compare = (
        number_field(1, _GREATER) + number_field(2, _MOD_REVISION) + bytes_field(3, key) + number_field(6, 1)
    )
    return message_field(1, compare) + puts([(key, value)]) + message_field(3, message_field(1, range_(key)))


def compare_and_swap(key: bytes, mod_revision: int, value: bytes) -> bytes:
    """Encode a transaction that puts a value only if the key was last changed at this revision."""
    compare = number_field(2, _MOD_REVISION) + bytes_field(3, key) + number_field(6, mod_revision)
    return message_field(1, compare) + puts([(key, value)])


def grant(lease: int, ttl_s: int) -> bytes:
    return number_field(1, ttl_s) + number_field(2, lease)


def lease_id(lease: int) -> bytes:
    """Encode the request to revoke a lease, or to keep it alive."""
    return number_field(1, lease)


def watch(key: bytes, end: bytes, start_revision: int) -> bytes:
    return message_field(1, bytes_field(1, key) + bytes_field(2, end) + number_field(3, start_revision))


def authenticate(user: str, password: str) -> bytes:
    return text_field(1, user) + text_field(2, password)


def read_bytes(message: bytes, *path: int) -> bytes:
    """Return the bytes of the nested protobuf field that a path of field numbers leads to, or b"" if it is
    unset."""
    for number in path:
        found = dict(fields(message)).get(number)
        message = found if isinstance(found, bytes) else b""
    return message


def read_number(message: bytes, *path: int) -> int:
    found = dict(fields(read_bytes(message, *path[:-1]))).get(path[-1])
    return found if isinstance(found, int) else 0
