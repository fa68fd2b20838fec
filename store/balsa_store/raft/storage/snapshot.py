"""Stores snapshots on disk. Each, local or received, is written to a temporary file in pieces, checked and renamed.

    snapshot = "BALSASNP" version:u16 inverse:u16 length:u32 crc32:u32 meta frame* end
    frame    = length:u32 crc32:u32 data          (length > 0)
    end      = 0:u32 crc32:u32                    (of all data together)

In version 2, the data of each frame is compressed with zstd. It is written only once the state is large: three
members on one disk would otherwise write gigabytes at the same time, and delay every sync of their logs.

No checksum covers the version. So a later version has to repeat itself in `inverse`, with every bit inverted; an
unknown version without that is damage. Versions 1 and 2 have 0 there, and ignore it.

A file with the final name is complete: it was synced before it was renamed, and the directory after. A file aside
(`.tmp`, `.part`) belongs to the process that began it and is removed at the next start; there is one writer, no
forked child, so two cannot share one (stock defect B5). The newest file is kept, the older ones go, but for those
that are still being read; a file that is being deleted is moved aside first.
"""

import re
import shutil
import struct
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Self

import msgpack
import zstandard
from isal.isal_zlib import crc32

from balsa_store.raft.errors import Corrupted, NewerFormat
from balsa_store.raft.membership import Membership
from balsa_store.raft.storage.disk import Disk, Reader

VERSION = 1
_COMPRESSED_VERSION = 2
_COMPRESS_ABOVE_BYTES = 16 * 1024 * 1024
MAGIC = b"BALSASNP"
SUFFIX = ".snap"
WRITING_SUFFIX = ".tmp"
RECEIVING_SUFFIX = ".part"

_NAME = re.compile(rf"[0-9a-f]{{16}}-[0-9a-f]{{16}}\{SUFFIX}")
_HEADER = struct.Struct("<8sHHII")
_FRAME = struct.Struct("<II")
MAX_FRAME_BYTES = 2**32 - 1
"""This is the limit of the format. Most pieces are small, but a lease is in one piece with all its keys."""
_MAX_READ_BYTES = 64 * 1024 * 1024  # A damaged length must not allocate much more than the file holds.
MAX_META_BYTES = 1024 * 1024
_SEARCHED_BYTES = 4096  # a header lists the members, with some 100 bytes each
SYNC_EVERY_BYTES = 2 * 1024 * 1024
CUT_BYTES = 32 * 1024 * 1024
"""A file is deleted this many bytes at a time: while a file system frees a gigabyte at once, every sync waits for
it.
"""


@dataclass(frozen=True, slots=True)
class SnapshotMeta:
    """Where in the log the snapshot stands, and who the members were there."""

    index: int
    term: int
    membership: Membership

    def pack(self) -> bytes:
        packed: bytes = msgpack.packb((self.index, self.term, self.membership.pack()))
        return packed

    @classmethod
    def unpack(cls, data: bytes) -> SnapshotMeta:
        index, term, membership = msgpack.unpackb(data)
        return cls(index, term, Membership.unpack(membership))


class SnapshotStore:
    def __init__(self, disk: Disk, directory: Path) -> None:
        self._disk = disk
        self._directory = directory
        self._size_bytes = 0
        self._plain_bytes: dict[Path, int] = {}  # the uncompressed size of each snapshot written or read
        self._readers: Counter[Path] = Counter()
        self._prepare()

    def _prepare(self) -> None:
        """Make the directory, and finish or remove what an earlier process has left in it."""
        disk = self._disk
        directory = self._directory
        disk.make_dir(directory)
        for name in disk.list(directory):
            if name.endswith((WRITING_SUFFIX, RECEIVING_SUFFIX)):
                disk.remove(directory / name)
        newest = self.latest()
        if newest is not None:
            disk.sync_dir(directory)  # the process that renamed the snapshot may have died before this sync
            self._size_bytes = disk.size(newest)

    def _head(self, path: Path, reader: Reader) -> tuple[SnapshotMeta, int, int]:
        return _read_header(path, reader)

    def latest(self) -> Path | None:
        return next(reversed(self.all()), None)

    def all(self) -> list[Path]:
        """List the snapshot files, oldest first. Files with other names, such as a user's copy, are left out."""
        names = filter(_NAME.fullmatch, self._disk.list(self._directory))
        return [self._directory / name for name in sorted(names, key=_index_of)]

    @property
    def size_bytes(self) -> int:
        """Return the uncompressed size of the newest snapshot, or 0 if there is none."""
        return self._size_bytes

    def file_bytes(self) -> int:
        """Return the room that the newest snapshot takes on the disk; 0 without one."""
        newest = self.latest()
        return 0 if newest is None else self._disk.size(newest)

    def free_bytes(self) -> int:
        """Return the free space of the file system that holds the snapshots. Raises OSError."""
        return shutil.disk_usage(self._directory).free

    def path(self, index: int, term: int) -> Path:
        return self._directory / f"{term:016x}-{index:016x}{SUFFIX}"

    def write(self, meta: SnapshotMeta, may_compress: bool = False, added_bytes: int = 0) -> SnapshotWriter:
        """Return a writer for a new snapshot file. `may_compress` says that every member reads compressed
        snapshots, and `added_bytes` by how much the state may have grown since the last one."""
        path = self.path(meta.index, meta.term)
        compresses = may_compress and self._size_bytes + added_bytes > _COMPRESS_ABOVE_BYTES
        return SnapshotWriter(
            self._disk, path, meta, partial(self._record_plain_size, path) if compresses else None
        )

    def _record_plain_size(self, path: Path, plain_bytes: int) -> None:
        self._plain_bytes[path] = plain_bytes
        self._size_bytes = max(self._size_bytes, plain_bytes)

    def receive(self, index: int, term: int) -> IncomingSnapshot:
        return IncomingSnapshot(self._disk, self.path(index, term))

    def open(self, path: Path) -> Reader:
        """Open a snapshot for reading. It is not pruned until the reader is closed."""
        reader = self._disk.reader(path)
        self._readers[path] += 1
        return _KnownReader(reader, lambda: self._read_through(path))

    def indexes_being_read(self) -> list[int]:
        return [_index_of(path.name) for path in self._readers]

    def _read_through(self, path: Path) -> None:
        self._readers[path] -= 1
        if not self._readers[path]:
            del self._readers[path]

    def read_meta(self, path: Path) -> SnapshotMeta:
        """Read a snapshot's header. Raises Corrupted."""
        reader = self._disk.reader(path)
        try:
            return self._head(path, reader)[0]
        finally:
            reader.close()

    def chunks(self, path: Path) -> Iterator[bytes]:
        """Yield the chunks of a snapshot file, each after verifying its checksum. Raises Corrupted."""
        reader = self._disk.reader(path)
        try:
            _, offset, version = self._head(path, reader)
            whole = plain_bytes = 0
            while True:
                length, crc = _FRAME.unpack(_read_exactly(path, reader, offset, _FRAME.size))
                if length == 0:
                    break
                if length > MAX_FRAME_BYTES:
                    raise Corrupted(path, offset, f"a piece of {length} bytes")
                data = _read_exactly(path, reader, offset, length)
                if crc32(data) != crc:
                    raise Corrupted(path, offset, "a piece does not match its checksum")
                whole = crc32(data, whole)
                if version == _COMPRESSED_VERSION:
                    data = _decompress_piece(path, offset, data)
                    self._record_plain_size(path, plain_bytes := plain_bytes + len(data))
                offset += _FRAME.size + length
                yield data
            if whole != crc:
                raise Corrupted(path, offset, "the pieces do not match the file's checksum")
        finally:
            reader.close()

    def newest_intact(self) -> tuple[Path, SnapshotMeta] | None:
        """Find the newest snapshot that can be read to its end. Raises NewerFormat."""
        for path in reversed(self.all()):
            try:
                deque(self.chunks(path), maxlen=0)
            except NewerFormat:
                raise
            except Corrupted:
                continue
            return path, self.read_meta(path)
        return None

    def remove(self, path: Path) -> None:
        self._disk.remove(path)

    def pruning(self, keep: Path) -> Iterator[None]:
        """Remove all snapshots but `keep`, the newest, and those being read, a part at each `next`. This may run in
        a thread.
        """
        self._size_bytes = self._plain_bytes.get(keep) or self._disk.size(keep)
        self._plain_bytes = {keep: self._size_bytes}
        for name in self._disk.list(self._directory):
            path = self._directory / name
            is_old_snapshot = _NAME.fullmatch(name) and name != keep.name
            if is_old_snapshot and path not in self._readers:
                yield from self._remove_in_parts(path)

    def _remove_in_parts(self, path: Path) -> Iterator[None]:
        size_bytes = self._disk.size(path)
        if size_bytes > CUT_BYTES:
            path = _renamed(self._disk, path, path.with_suffix(WRITING_SUFFIX))
            for left in range(size_bytes - CUT_BYTES, 0, -CUT_BYTES):
                self._disk.truncate(path, left)
                yield
        self._disk.remove(path)


class StoppedSnapshots(SnapshotStore):
    """The snapshots of a stopped member, of which nothing is changed. With `past_damage`, one whose header is
    damaged is read too: its name has its index and term, and its pieces have checksums of their own."""

    def __init__(self, disk: Disk, directory: Path, past_damage: bool = False) -> None:
        super().__init__(disk, directory)
        self._past_damage = past_damage

    def _prepare(self) -> None:
        pass

    def _head(self, path: Path, reader: Reader) -> tuple[SnapshotMeta, int, int]:
        try:
            return _read_header(path, reader)
        except Corrupted as damage:
            if isinstance(damage, NewerFormat) or not self._past_damage:
                raise
            offset, data = _first_piece(reader, damage)
        reader.seek(offset)
        meta = SnapshotMeta(_index_of(path.name), int(path.name.partition("-")[0], 16), Membership({}))
        return meta, offset, _COMPRESSED_VERSION if data.startswith(zstandard.FRAME_HEADER) else VERSION


def _first_piece(reader: Reader, damage: Corrupted) -> tuple[int, bytes]:
    """Return the offset and the data of the first intact piece behind a damaged header, or raise `damage`."""
    reader.seek(0)
    head = reader.read(_SEARCHED_BYTES)
    for offset in range(_HEADER.size, len(head) - _FRAME.size):
        length, crc = _FRAME.unpack_from(head, offset)
        reader.seek(offset + _FRAME.size)
        if 0 < length <= _MAX_READ_BYTES and crc32(data := reader.read(length)) == crc:
            return offset, data
    raise damage


class _KnownReader:
    def __init__(self, reader: Reader, closed: Callable[[], None]) -> None:
        self._reader = reader
        self._closed: Callable[[], None] | None = closed

    def read(self, size: int) -> bytes:
        return self._reader.read(size)

    def seek(self, offset: int, /) -> int:
        return self._reader.seek(offset)

    def close(self) -> None:
        self._reader.close()
        if self._closed is not None:
            self._closed()
            self._closed = None


class _Draft:
    """A file that gets its final name once it is complete. As a context manager, it is removed unless it has."""

    def __init__(self, disk: Disk, path: Path, suffix: str) -> None:
        self._disk = disk
        self.path = path
        self._aside = path.with_suffix(suffix)
        self._file = disk.create(self._aside)
        self._is_open = self._is_aside = True

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.abort()

    def finish(self) -> None:
        """Sync the file, and give it its final name durably."""
        self._file.sync()
        self._close()
        self._disk.rename(self._aside, self.path)
        self._is_aside = False
        self._disk.sync_dir(self.path.parent)

    def abort(self) -> None:
        """Close and remove the file, unless it has its final name. This may follow any step, even a failed one."""
        with suppress(OSError):  # the data is no longer needed
            self._close()
        if self._is_aside:
            self._is_aside = False
            with suppress(OSError):  # the next start removes the file
                self._disk.remove(self._aside)

    def _close(self) -> None:
        if self._is_open:
            self._is_open = False  # a second close could hit another file that has got the same descriptor
            self._file.close()


class SnapshotWriter(_Draft):
    """Writes one snapshot a piece at a time. Its calls may run in a thread, one after another."""

    def __init__(
        self, disk: Disk, path: Path, meta: SnapshotMeta, compressed: Callable[[int], None] | None = None
    ) -> None:
        """Begin a snapshot file.
        If `compressed` is given, compress the chunks and call it with their plain size at the end."""
        packed = meta.pack()
        version = _COMPRESSED_VERSION if compressed else VERSION
        super().__init__(disk, path, WRITING_SUFFIX)
        self._compressed = compressed
        self._crc = self._plain_bytes = 0
        self._unsynced_bytes = 0
        try:
            self._file.write(_HEADER.pack(MAGIC, version, 0, len(packed), crc32(packed)) + packed)
        except OSError:
            self.abort()
            raise

    def write(self, data: bytes) -> None:
        """Append a chunk with its checksum to the snapshot file. The file is synced now and then, so that no sync
        has much to do.
        """
        if not data:
            return
        assert len(data) <= MAX_FRAME_BYTES, f"a piece of {len(data)} bytes"
        if self._compressed:
            self._plain_bytes += len(data)
            data = zstandard.compress(data, level=1)
        self._file.write(_FRAME.pack(len(data), crc32(data)))
        self._file.write(data)
        self._crc = crc32(data, self._crc)
        self._unsynced_bytes += len(data)
        if self._unsynced_bytes >= SYNC_EVERY_BYTES:
            self._file.sync()
            self._unsynced_bytes = 0

    def write_all(self, pieces: Iterable[bytes]) -> None:
        """Append several chunks to the snapshot file."""
        for data in pieces:
            self.write(data)

    def finish(self) -> None:
        """Write the end marker, sync the file, and give it its final name durably."""
        self._file.write(_FRAME.pack(0, self._crc))
        super().finish()
        if self._compressed:
            self._compressed(self._plain_bytes)


class IncomingSnapshot(_Draft):
    """A snapshot file on its way from the leader: bytes in order, checked as a whole before they count."""

    def __init__(self, disk: Disk, path: Path) -> None:
        super().__init__(disk, path, RECEIVING_SUFFIX)
        self.offset = 0

    def write(self, offset: int, data: bytes) -> bool:
        """Append received snapshot data if `offset` is the next one expected, and return whether it was."""
        if offset != self.offset:
            return False
        self._file.write(data)
        self.offset += len(data)
        return True


def _renamed(disk: Disk, old: Path, new: Path) -> Path:
    """Rename a file durably, and return its new path."""
    disk.rename(old, new)
    disk.sync_dir(new.parent)
    return new


def _index_of(name: str) -> int:
    return int(name.removesuffix(SUFFIX).split("-")[1], 16)


def _read_header(path: Path, reader: Reader) -> tuple[SnapshotMeta, int, int]:
    """Return the header's metadata, the offset at which it ends, and the version of the file."""
    magic, version, inverse, length, crc = _HEADER.unpack(_read_exactly(path, reader, 0, _HEADER.size))
    if magic != MAGIC:
        raise Corrupted(path, 0, "not a snapshot")
    if version not in (VERSION, _COMPRESSED_VERSION):
        if version ^ inverse != 0xFFFF:
            raise Corrupted(path, len(MAGIC), "the version does not match its inverse")
        raise NewerFormat(
            path, 0, f"written by version {version} of the format; this is version {_COMPRESSED_VERSION}"
        )
    if length > MAX_META_BYTES:
        raise Corrupted(path, 0, f"a head of {length} bytes")
    packed = _read_exactly(path, reader, _HEADER.size, length)
    if crc32(packed) != crc:
        raise Corrupted(path, _HEADER.size, "the head does not match its checksum")
    try:
        return SnapshotMeta.unpack(packed), _HEADER.size + length, version
    except (ValueError, TypeError, msgpack.UnpackException) as error:  # an empty head's checksum is 0
        raise Corrupted(path, _HEADER.size, "the head cannot be read") from error


def _decompress_piece(path: Path, offset: int, data: bytes) -> bytes:
    try:
        if 0 < zstandard.frame_content_size(data) <= MAX_FRAME_BYTES:
            return zstandard.decompress(data)
    except zstandard.ZstdError as error:
        raise Corrupted(path, offset, "a piece cannot be decompressed") from error
    raise Corrupted(path, offset, "a piece has no size, or too large a one")


def _read_exactly(path: Path, reader: Reader, offset: int, size: int) -> bytes:
    data = b"".join(reader.read(min(left, _MAX_READ_BYTES)) for left in range(size, 0, -_MAX_READ_BYTES))
    if len(data) != size:
        raise Corrupted(path, offset, "the file is cut off")
    return data
