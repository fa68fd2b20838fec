"""What `balsa save` says while it writes its file, and what it leaves when it cannot."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from cluster.errors import ClusterError
from cluster.saved import file, save


def test_a_full_disk_names_the_file_and_keeps_the_earlier_one(tmp_path):
    path = tmp_path / "shop.balsa"
    path.write_bytes(file.HEAD)
    with pytest.raises(ClusterError, match=r"shop\.balsa: No space .*nothing was saved"), save._draft(path):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    assert (list(tmp_path.iterdir()), path.read_bytes()) == ([path], file.HEAD)


def test_a_dash_does_not_become_a_file_with_secrets(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ClusterError, match="standard output"), save._draft(Path("-")):
        pass
    assert list(tmp_path.iterdir()) == []


def test_nothing_is_there_until_the_file_is_whole(tmp_path):
    path = tmp_path / "shop.balsa"
    with save._draft(path) as out:
        out.write(b"whole")
        assert list(tmp_path.iterdir()) == []
    assert (list(tmp_path.iterdir()), path.read_bytes()) == ([path], b"whole")
    assert path.stat().st_mode & 0o777 == 0o600


def test_progress_is_shown_every_four_mib() -> None:
    shown: list[str] = []
    meter = save._Meter(SimpleNamespace(waiting=shown.append), "volumes")
    for size_bytes in (3 * 2**20, 2**20 - 1, 1, 3 * 2**20, 10 * 2**20, 2**20):
        meter(size_bytes)
    assert shown == ["volumes: 4 MiB", "volumes: 17 MiB"]


def test_a_named_draft_is_new_and_private(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "O_TMPFILE", os.O_DIRECTORY)  # what a kernel without it makes of the flag
    with os.fdopen(save._open_draft(tmp_path / "draft"), "r+b", buffering=0) as file:
        for text in (b"one ", b"two"):
            file.write(text)
            file.seek(0)
        assert file.read() == b"one two"
    assert (tmp_path / "draft").stat().st_mode == 0o100600
    with pytest.raises(FileExistsError):
        save._open_draft(tmp_path / "draft")
