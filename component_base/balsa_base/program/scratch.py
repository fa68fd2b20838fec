"""Files without a name, in which a large store member keeps what would otherwise fill its memory.

They hold copies only: the WAL and the snapshot have everything, so nothing here is synced or read by a later
process, and the kernel removes the files when this one ends. A file lives as long as something refers to it.

Writing may fail, and the caller then keeps its data in memory. Reading may not: every read is compared with a
checksum that the caller has kept, and after a difference or an error `on_damage` ends the process.
"""

import ctypes
import os
import shutil
import tempfile
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn
from weakref import WeakSet

from isal.isal_zlib import crc32

from balsa_base.program import logs

LARGE_STATE_BYTES = 32 * 1024 * 1024  # below this size a member keeps everything in memory
FILE_BYTES = 32 * 1024 * 1024  # at this size a writer begins the next file
MAX_FILES = 512
SPARE_BYTES = 512 * 1024 * 1024
SPARE_STATES = 2
"""A file is begun only if so many bytes are free, and so many times the state: the WAL and snapshots come first."""

_WRITE_BACK_BYTES = 4 * 1024 * 1024  # this much is written back in one step
_MAX_DIRTY = 16_384  # the most writes that await write-back; older ones are left to the kernel
_SYNC_FILE_RANGE_WRITE = 2

_sync_file_range = getattr(ctypes.CDLL(None), "sync_file_range", None)
_log = logs.get("store.scratch")


class ScratchSpace:
    def __init__(self, directory: Path, on_damage: Callable[[str], NoReturn]) -> None:
        self._directory = directory
        self._on_damage = on_damage
        self._open: WeakSet[_Descriptor] = WeakSet()
        self._unused: deque[_Descriptor] = deque()
        self._dirty: deque[tuple[_Descriptor, int, int]] = deque(maxlen=_MAX_DIRTY)
        self._is_refusing = False

    @property
    def files(self) -> int:
        return len(self._open)

    @property
    def needs_tending(self) -> bool:
        return bool(self._dirty or self._unused)

    def create(self, state_bytes: int) -> ScratchFile | None:
        """Create a scratch file for a member whose state has `state_bytes`. Return None if too many are in use, the
        disk has too little room, or the file cannot be created.
        """
        try:
            if self.files >= MAX_FILES:
                self._warn_once(f"{MAX_FILES} files are in use")
            elif shutil.disk_usage(self._directory).free < SPARE_BYTES + SPARE_STATES * state_bytes:
                self._warn_once("the disk has little room")
            else:
                self._open.add(descriptor := _Descriptor(self._directory))
                self._is_refusing = False
                return ScratchFile(self, descriptor)
        except OSError as error:
            self._warn_once(str(error))
        return None

    def tend(self) -> None:
        """Close one unused scratch file, and start the write-back of some dirty pages. This may block, so it
        belongs in a thread. Left to itself, the kernel writes hundreds of megabytes at once, and the WAL's syncs
        wait for them.
        """
        if self._unused:
            self._unused.popleft()
        sent_bytes = 0
        while self._dirty and sent_bytes < _WRITE_BACK_BYTES:
            descriptor, offset, size_bytes = self._dirty.popleft()
            if _sync_file_range is not None:
                span = ctypes.c_int64(offset), ctypes.c_int64(size_bytes)
                _sync_file_range(descriptor.number, *span, _SYNC_FILE_RANGE_WRITE)
            sent_bytes += size_bytes

    def _warn_once(self, why: str) -> None:
        if not self._is_refusing:
            _log.warning("keeping new values in memory", directory=self._directory, why=why)
        self._is_refusing = True

    def _report_damage(self, why: str) -> NoReturn:
        self._on_damage(f"a scratch file in {self._directory} is damaged: {why}")


class ScratchFile:
    def __init__(self, space: ScratchSpace, descriptor: _Descriptor) -> None:
        self._space = space
        self._descriptor = descriptor
        self._number = descriptor.number
        self.size_bytes = 0

    def __del__(self) -> None:
        self._space._unused.append(self._descriptor)

    def append(self, data: bytes | memoryview) -> int | None:
        """Write data, and return its offset, or None if the disk has not taken all of it."""
        offset = self.size_bytes
        try:
            if os.pwrite(self._number, data, offset) < len(data):
                raise OSError("the disk took only a part")
        except OSError as error:
            self._space._warn_once(str(error))
            return None
        self.size_bytes += len(data)
        self._space._dirty.append((self._descriptor, offset, len(data)))
        return offset

    def read(self, offset: int, size_bytes: int, checksum: int) -> bytes:
        """Read `size_bytes` at `offset` of the scratch file. End the process if the read fails, or if its CRC-32
        is not `checksum`.
        """
        try:
            data = os.pread(self._number, size_bytes, offset)
        except OSError as error:
            self._space._report_damage(str(error))
        if len(data) != size_bytes or crc32(data) != checksum:
            self._space._report_damage(f"the bytes at offset {offset} do not match their checksum")
        return data

    def read_unchecked(self, offset: int, size_bytes: int) -> bytes:
        """Read several pieces at once, or nothing after an error. The caller has to check each piece's checksum."""
        try:
            return os.pread(self._number, size_bytes, offset)
        except OSError:
            return b""


class _Descriptor:
    """An open file, which is closed with the last reference to it."""

    number = -1

    def __init__(self, directory: Path) -> None:
        with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
            self.number = os.dup(file.fileno())

    def __del__(self, close: Callable[[int], None] = os.close) -> None:
        if self.number >= 0:
            close(self.number)
