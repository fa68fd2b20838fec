"""What the place of a state directory does to it."""

from __future__ import annotations

import errno
import os
import socket
import stat
import struct

import pytest

from cluster import control
from cluster.errors import ClusterError
from cluster.home import Home

# u::rwx,g::rwx,o::- as the kernel stores it: a version, then a tag, the permissions and an ID for each entry.
TEAM_ACL = struct.pack("<I" + "HHi" * 3, 2, 1, 7, -1, 4, 7, -1, 32, 0, -1)


def test_a_teams_directory_passes_nothing_on_to_the_files_of_pods(tmp_path) -> None:
    tmp_path.chmod(0o2775)
    os.setxattr(tmp_path, "system.posix_acl_default", TEAM_ACL)
    (home := Home(tmp_path / "state")).create()
    (pod := home.nodes / "pod").mkdir()
    assert not pod.stat().st_mode & stat.S_ISGID
    assert "system.posix_acl_default" not in os.listxattr(pod)
    assert os.getxattr(tmp_path, "system.posix_acl_default") == TEAM_ACL


def test_a_file_system_without_sockets_is_explained(tmp_path, monkeypatch) -> None:
    def refuse(*_) -> None:
        raise OSError(errno.EOPNOTSUPP, "Operation not supported")

    monkeypatch.setattr(socket.socket, "bind", refuse)
    with pytest.raises(ClusterError, match=f"{tmp_path} holds no Unix sockets.*--name"):
        control.listen(Home(tmp_path))
