"""What `balsa save` says and leaves when it cannot write its file."""

from __future__ import annotations

import errno
import os
from pathlib import Path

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
