"""The file of `balsa snapshot`, in MessagePack.

format 1    [revision, {key: value}]
format 2    [2, the SHA-256 of what follows, the bytes of format 1]

Both are read. Without the checksum, a damaged value would be written into the store as if it were the user's.
"""

from __future__ import annotations

import hashlib

import msgspec

from cluster.snapshots.restore import State

FORMAT = 2
_PAIR = b"\x92"  # the first byte of a MessagePack array of two


def encode(state: State) -> bytes:
    body = msgspec.msgpack.encode([state.revision, dict(state.values)])
    return msgspec.msgpack.encode([FORMAT, hashlib.sha256(body).digest(), body])


def decode(data: bytes) -> State:
    """Parse a snapshot file. Raises ValueError with what is wrong with the file."""
    try:
        body = data if data.startswith(_PAIR) else _verify_and_unwrap(data)
        return State(*msgspec.msgpack.decode(body, type=tuple[int, dict[bytes, bytes]]))
    except (msgspec.MsgspecError, RecursionError) as error:
        raise ValueError("is cut off or damaged") from error


def _verify_and_unwrap(data: bytes) -> bytes:
    number, digest, body = msgspec.msgpack.decode(data, type=tuple[int, bytes, bytes])
    if number != FORMAT:
        raise ValueError(f"has format {number}, and this version of Balsa reads up to {FORMAT}")
    if hashlib.sha256(body).digest() != digest:
        raise ValueError("is damaged: its checksum does not match")
    return body
