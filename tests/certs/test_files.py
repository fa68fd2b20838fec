"""A file is replaced whole or not at all."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from certs.files import write_atomic
from node import linux


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    try:
        linux.mount("tmpfs", str(tmp_path), "tmpfs", 0, "size=64k")
    except OSError as error:
        pytest.skip(f"no tmpfs can be mounted: {error}")
    yield tmp_path
    linux.umount(str(tmp_path), linux.MNT_DETACH)


def test_a_disk_that_gets_full_leaves_the_old_file(small_disk: Path) -> None:
    path = small_disk / "config"
    write_atomic(path, b"old", 0o640)
    with pytest.raises(OSError, match=f"No space left.*{path}"):
        write_atomic(path, b"x" * 100_000)
    assert path.read_bytes() == b"old"
    assert list(small_disk.iterdir()) == [path]
    write_atomic(path, b"new", 0o640)
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"new", 0o640)
