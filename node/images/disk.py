"""Refuse what cannot fit before it is written: a full disk evicts the pods of every cluster on it."""

from __future__ import annotations

import errno
import os

SMALL_BYTES = 1 << 20  # less is not worth a system call for each file


def check_room(directory: str | os.PathLike[str], what: str, size_bytes: int) -> None:
    """Raise OSError with ENOSPC unless the file system of `directory` has room for so much."""
    if size_bytes < SMALL_BYTES:
        return
    found = os.statvfs(directory)
    free_bytes = found.f_bavail * found.f_frsize
    if found.f_blocks and size_bytes > free_bytes:  # some FUSE file systems state no sizes
        reason = f"No space left on device: {what} needs {size_bytes} bytes, and {free_bytes} are free"
        raise OSError(errno.ENOSPC, reason, os.fspath(directory))
