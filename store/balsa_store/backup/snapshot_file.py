"""The snapshot file that `Maintenance.Snapshot` streams and `snapshot restore` reads. It has etcd's format.

    file = bbolt database, sha256 of it

A database is a multiple of 512 bytes long, which is how `etcdctl` tells that the checksum is there.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

from balsa_store.auth.messages import AuthState
from balsa_store.backup import etcd_restore
from balsa_store.backup.etcd_buckets import EtcdView
from balsa_store.bbolt.pages import BadFile
from balsa_store.bbolt.reader import Reader
from balsa_store.bbolt.writer import Writer
from balsa_store.mvcc.snapshot import Damaged
from balsa_store.service.service import StoreService
from balsa_store.state.machine import StoreMachine

ALIGNMENT_BYTES = 512
READ_BYTES = 1024 * 1024
BLOB_BYTES = 64 * 1024  # pieces are joined to about this size
DIGEST_BYTES = 32


class BadSnapshot(Exception):
    """The file is no snapshot that can be restored; the text says why."""


async def blobs(service: StoreService) -> AsyncIterator[tuple[bytes, int]]:
    """Yield the pieces of a snapshot file, each with the bytes that remain. Other tasks run in between."""
    await service.between_entries()
    view = EtcdView(service.machine, service.engine.status())
    try:
        for piece, remaining in pieces(view):
            if piece:
                yield piece, remaining
            await asyncio.sleep(0)
    finally:
        view.close()


def pieces(view: EtcdView) -> Iterator[tuple[bytes, int]]:
    """Yield an etcd snapshot file of the view in pieces, each with the number of bytes that remain. Some pieces are
    empty, so that every step is short.
    """
    digest = hashlib.sha256()
    writer = Writer(view.buckets())
    for _ in writer.plan():
        yield b"", 0
    remaining = writer.size_bytes + DIGEST_BYTES
    waiting: list[bytes] = []
    size = 0
    for page in writer.pages():
        waiting.append(page)
        size += len(page)
        piece = b""
        if size >= BLOB_BYTES:
            piece = b"".join(waiting)
            digest.update(piece)
            remaining -= size
            waiting, size = [], 0
        yield piece, remaining
    piece = b"".join(waiting)
    digest.update(piece)
    yield piece, DIGEST_BYTES
    yield digest.digest(), 0


def check(path: Path) -> str:
    """Verify a snapshot file's checksum, and return it in hex. Raises BadSnapshot."""
    digest = hashlib.sha256()
    size = path.stat().st_size
    if size % ALIGNMENT_BYTES != digest.digest_size:
        raise BadSnapshot(f"{path}: {size} bytes cannot be a snapshot and its checksum")
    with path.open("rb") as file:
        remaining = size - digest.digest_size
        while remaining:
            data = file.read(min(READ_BYTES, remaining))
            digest.update(data)
            remaining -= len(data)
        if file.read() != digest.digest():
            raise BadSnapshot(f"{path}: the contents do not match the checksum")
    return digest.hexdigest()


def load(path: Path) -> StoreMachine:
    """Load a state machine from a snapshot file whose checksum has been verified. Raises BadSnapshot."""
    try:
        with Reader(path, path.stat().st_size - DIGEST_BYTES) as reader:
            return etcd_restore.restore(reader)
    except (BadFile, Damaged) as error:
        raise BadSnapshot(f"{path}: {error}") from error


def accounts(path: Path) -> AuthState:
    """Read the users and roles from a snapshot file whose checksum has been verified. Raises BadSnapshot."""
    try:
        with Reader(path, path.stat().st_size - DIGEST_BYTES) as reader:
            return etcd_restore.accounts(reader)
    except (BadFile, Damaged) as error:
        raise BadSnapshot(f"{path}: {error}") from error


def last_entry(path: Path) -> tuple[int, int]:
    """Return the term and index of the last log entry that a snapshot file includes, or 0 for what it does not
    say. Of two files of one cluster, the one with the greater pair is more up to date. Raises BadSnapshot.
    """
    try:
        with Reader(path, path.stat().st_size - DIGEST_BYTES) as reader:
            meta = dict(reader.entries(b"meta"))
    except BadFile as error:
        raise BadSnapshot(f"{path}: {error}") from error
    return int.from_bytes(meta.get(b"term", b"")), int.from_bytes(meta.get(b"consistent_index", b""))


def entries(path: Path) -> int:
    """Count the entries of all buckets, as `etcdctl snapshot status` does. Raises BadSnapshot."""
    try:
        with Reader(path, path.stat().st_size - DIGEST_BYTES) as reader:
            return sum(1 for bucket in reader.buckets for _ in reader.entries(bucket))
    except BadFile as error:
        raise BadSnapshot(f"{path}: {error}") from error
