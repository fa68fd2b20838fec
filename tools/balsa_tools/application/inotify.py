"""The kernel's notifications of changes in folders, as inotify(7) describes them.

watchdog is not used, since it hides an overflow of the queue and cannot leave out a folder of a tree.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import struct
import termios
from collections.abc import Iterator
from pathlib import Path

MODIFY, ATTRIB, CLOSE_WRITE, MOVED_FROM, MOVED_TO, CREATE, DELETE = 0x2, 0x4, 0x8, 0x40, 0x80, 0x100, 0x200
UNMOUNT, OVERFLOW = 0x2000, 0x4000
_ONLYDIR, _DONT_FOLLOW, _EXCL_UNLINK = 0x1000000, 0x2000000, 0x4000000
_CHANGES = MODIFY | ATTRIB | CLOSE_WRITE | MOVED_FROM | MOVED_TO | CREATE | DELETE
_EVENT = struct.Struct("iIII")  # watch, mask, cookie, and the length of the name that follows

_libc = ctypes.CDLL(None, use_errno=True)


def create() -> int:
    """Return the descriptor of a new instance. Raises OSError."""
    return _checked(_libc.inotify_init1(os.O_CLOEXEC | os.O_NONBLOCK))


def add(instance: int, folder: Path) -> int:
    """Watch a folder, and return the watch, which is the same for each of its paths. Raises OSError."""
    mask = _CHANGES | _ONLYDIR | _DONT_FOLLOW | _EXCL_UNLINK
    return _checked(_libc.inotify_add_watch(instance, bytes(folder), mask))


def remove(instance: int, watch: int) -> None:
    """End a watch, unless it has ended with its folder."""
    _libc.inotify_rm_watch(instance, watch)


def read(instance: int) -> Iterator[tuple[int, int, str]]:
    """Yield the watch, the mask and the entry's name of each event that is queued now."""
    (size,) = struct.unpack("i", fcntl.ioctl(instance, termios.FIONREAD, bytes(4)))
    data, offset = os.read(instance, size) if size else b"", 0
    while offset < len(data):
        watch, mask, _, length = _EVENT.unpack_from(data, offset)
        offset += _EVENT.size + length
        yield watch, mask, os.fsdecode(data[offset - length : offset].rstrip(b"\0"))


def _checked(result: int) -> int:
    if result < 0:
        raise OSError(number := ctypes.get_errno(), os.strerror(number))
    return result
