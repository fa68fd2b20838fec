"""Holes of the heap are filled before a fork."""

from __future__ import annotations

import ctypes
import subprocess
import sys

import pytest

REUSED_HOLES = """
import ctypes, sys
from cluster import heap
libc = ctypes.CDLL(None)
libc.malloc.restype = ctypes.c_size_t
holes = set([libc.malloc(100) for _ in range(2000)][::2])
for each in holes:
    libc.free(ctypes.c_size_t(each))
if sys.argv[1] == "True":
    heap.fill_holes()
print(len(holes & {libc.malloc(100) for _ in range(2000)}))
"""


@pytest.mark.skipif(not hasattr(ctypes.CDLL(None), "mallinfo2"), reason="needs glibc 2.33")
@pytest.mark.parametrize("filled", [False, True])
def test_nothing_is_put_into_a_hole_afterwards(filled):
    reused = int(subprocess.check_output([sys.executable, "-c", REUSED_HOLES, str(filled)]))
    assert reused < 20 if filled else reused > 500
