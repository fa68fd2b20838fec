"""Returns to the kernel the memory pages that hold no Python object any more.

Python returns an arena of 1 MiB only when its last object is gone, and after a load nearly every arena has a
survivor. So the free blocks are allocated here, and the pages that they cover are released. Those blocks are then
held, because freeing one writes to its page. They are freed as the heap grows again.

No byte is touched that was not allocated here, except the end of a pool, which is too short for a block. With
another allocator than pymalloc nothing is done.
"""

from __future__ import annotations

import ctypes
import mmap
from array import array
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from itertools import groupby, repeat
from pathlib import Path
from typing import NamedTuple

SMALL_SIZES_BYTES = range(16, 513, 16)  # the block sizes of Python's own allocator
POOL_BYTES, POOL_HEADER_BYTES = 16 * 1024, 48  # each pool holds blocks of one size
_ARENA_BYTES = 1024 * 1024
_STEP_BYTES = 3 * POOL_BYTES
_STEP_BLOCKS = 2048  # this many are freed in about a millisecond
_GROWTH_BLOCKS = 16_384  # 8 MiB of empty pools: more than is allocated between two collections
_LEAST_BYTES, _LEAST_BLOCKS, _LEAST_SHARE = 4 * 1024 * 1024, 20_000, 0.05
_STATM = Path("/proc/self/statm")

_size = ctypes.c_size_t
allocate_block = ctypes.PYFUNCTYPE(_size, _size)(("PyObject_Malloc", ctypes.pythonapi))
_free = ctypes.PYFUNCTYPE(None, _size)(("PyObject_Free", ctypes.pythonapi))
_madvise = ctypes.PYFUNCTYPE(ctypes.c_int, _size, _size, ctypes.c_int)(("madvise", ctypes.PyDLL(None)))

Steps = Iterator[None]


class Usage(NamedTuple):
    virtual_bytes: int
    resident_bytes: int


def usage() -> Usage:
    """Return this process's virtual and resident memory in bytes, or zeros where /proc does not tell."""
    try:
        return Usage(*(int(pages) * mmap.PAGESIZE for pages in _STATM.read_bytes().split()[:2]))
    except OSError:
        return Usage(0, 0)


class Heap(NamedTuple):
    resident_bytes: int
    blocks: int  # the blocks of Python's allocator that are in use

    def may_have_free_pages(self, released: Heap) -> bool:
        """Return whether resident memory has grown much, or many allocator blocks were freed, since the measurement
        `released`, taken when free pages were last returned to the kernel.
        """
        touched_bytes, freed = self.resident_bytes - released.resident_bytes, released.blocks - self.blocks
        has_grown = touched_bytes > max(_LEAST_BYTES, released.resident_bytes * _LEAST_SHARE)
        return has_grown or freed > max(_LEAST_BLOCKS, released.blocks * _LEAST_SHARE)


class FreePages:
    def __init__(self) -> None:
        self._held = array("Q")
        self._mapped_bytes = 0  # the virtual size after the last release; 0 during one

    @property
    def held_blocks(self) -> int:
        return len(self._held)

    def release(self) -> Steps:
        """Return the pages that Python's allocator holds free to the kernel, yielding between short steps."""
        if not _is_usual_allocator() or mmap.PAGESIZE >= POOL_BYTES:
            return
        self._mapped_bytes = 0
        yield from _freed(self._held)
        for size in SMALL_SIZES_BYTES:
            blocks, spare = array("Q"), array("Q")
            yield from _allocate_free(size, blocks)
            for start in range(0, len(blocks), _STEP_BLOCKS):
                for run in _runs(sorted(blocks[start : start + _STEP_BLOCKS]), size):
                    self._release_run(run, size, spare)
                yield
            yield from _freed(spare)
        self._mapped_bytes = usage().virtual_bytes

    def follow_growth(self) -> None:
        """Give some of the blocks that pin released pages back to Python's allocator if the process has mapped more
        memory. Call this often, from any thread.
        """
        if self._held and (before_bytes := self._mapped_bytes):
            self._mapped_bytes = usage().virtual_bytes
            if self._mapped_bytes > before_bytes:
                _free_last(self._held, _GROWTH_BLOCKS)

    def _release_run(self, run: range, size: int, spare: array[int]) -> None:
        unused = -run.stop % POOL_BYTES
        stop = run.stop + unused if unused < size else run.stop
        start, end = run.start + -run.start % mmap.PAGESIZE, stop - stop % mmap.PAGESIZE
        if start >= end:
            spare.extend(run)
            return
        _madvise(start, end - start, mmap.MADV_DONTNEED)
        first, after = (start - run.start) // size, -((run.start - end) // size)
        self._held.extend(run[first:after])
        spare.extend(run[:first])
        spare.extend(run[after:])


def _is_usual_allocator() -> bool:
    """Return whether Python's memory allocator is pymalloc on a 64-bit machine."""
    if ctypes.sizeof(_size) != 8:
        return False
    name = getattr(ctypes.pythonapi, "_PyMem_GetCurrentAllocatorName", None)
    return name is not None and ctypes.cast(name, ctypes.PYFUNCTYPE(ctypes.c_char_p))() == b"pymalloc"


def _allocate_free(size: int, blocks: array[int]) -> Steps:
    """Allocate the free blocks of one size class of Python's allocator, and add their addresses to `blocks`.

    The allocator fills the pools that are in use before it takes an empty one, and those before it maps an
    arena. The empty pools are left for the largest size, which covers them with the fewest blocks.
    """
    whole_pool = (POOL_BYTES - POOL_HEADER_BYTES) // size
    for _ in range(usage().resident_bytes // _STEP_BYTES):
        mapped_bytes = usage().virtual_bytes
        new = array("Q", filter(None, map(allocate_block, repeat(size, _STEP_BYTES // size))))
        has_new_arena = usage().virtual_bytes >= mapped_bytes + _ARENA_BYTES
        blocks += new
        by_pool = Counter(block // POOL_BYTES for block in new)
        if has_new_arena or (size < SMALL_SIZES_BYTES[-1] and whole_pool in by_pool.values()):
            return
        yield


def _runs(blocks: list[int], size: int) -> Iterator[range]:
    for _, run in groupby(enumerate(blocks), lambda each: each[1] - each[0] * size):
        addresses = [block for _, block in run]
        yield range(addresses[0], addresses[-1] + size, size)


def _freed(blocks: array[int]) -> Steps:
    while blocks:
        _free_last(blocks, _STEP_BLOCKS)
        yield


def _free_last(blocks: array[int], count: int) -> None:
    with suppress(IndexError):
        for _ in range(count):
            _free(blocks.pop())  # one by one, so that two threads never free the same block
