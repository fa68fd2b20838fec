"""Keeps forked processes from writing into the pages that they share with the supervisor.

Imports leave thousands of small holes all over malloc's heap. Python does not use them, but OpenSSL in each child
does, and for every hole the kernel copies a page: about 4 MiB a process. So the holes are filled before the fork,
and children allocate side by side at the heap's end.
"""

from __future__ import annotations

import ctypes

PLUGS_BYTES = (2024, 488, 232, 104, 56, 24)  # down to glibc's smallest chunk
MAX_PLUGS = 50_000  # of one size

_libc = ctypes.PyDLL(None)


class _Usage(ctypes.Structure):
    """glibc's `struct mallinfo2`. Its last field is the free room at the heap's end."""

    _fields_ = (("others", ctypes.c_size_t * 9), ("keepcost", ctypes.c_size_t))


def fill_holes() -> None:
    """With another C library than glibc nothing happens, and processes only need more memory."""
    if not hasattr(_libc, "mallinfo2"):
        return
    _libc.mallinfo2.restype = _Usage
    _libc.malloc.restype = _libc.sbrk.restype = ctypes.c_size_t
    used_end = _libc.sbrk(ctypes.c_long(0)) - _libc.mallinfo2().keepcost
    for size_bytes in map(ctypes.c_size_t, PLUGS_BYTES):
        for _ in range(MAX_PLUGS):
            if _libc.malloc(size_bytes) >= used_end:
                break
