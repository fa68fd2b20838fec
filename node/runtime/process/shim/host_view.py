"""Builds the root file system of a container without an image of its own: the machine's files, below a writable
layer.

As root that is one overlay of /, and one of each disk that is mounted below it. In a user namespace there is none
of a directory below which something is mounted: each top-level directory gets its own; where that fails too, its
children are tried, and what still cannot be overlaid is bound read-only. /tmp, /run and /var/tmp start empty.
"""

from __future__ import annotations

import contextlib
import os

from node import linux
from node.runtime.process.shim.layers import SAFE, WritableLayer

MAX_CHILDREN = 64  # the most children of a directory that is overlaid child by child
MAX_CHILDREN_FOR_VOLUME = 1024  # the limit if a volume needs a mount point in it, as in a devcontainer's /etc
MAX_DEPTH = 3
MAX_DATA_MOUNTS = 32  # the most of the host's other disks that are shown
OWN_TOP_LEVEL = ("proc", "sys", "dev", "tmp", "run", "lost+found")
STARTS_EMPTY = (("tmp", 0o1777), ("run", 0o755), ("var/tmp", 0o1777))


class HostView:
    def __init__(self, layer: WritableLayer, root: str, hidden: list[str], targets: list[str]) -> None:
        """Set up the builder of a container's root file system from the host's files, at `root`. `targets`
        are the paths where volumes will be mounted."""
        self._layer = layer
        self._root = root
        self._hidden = hidden
        self._targets = targets

    def make(self) -> None:
        """Build the container's root from overlays of the host's file system."""
        try:
            self._layer.overlay(["/"], self._root)
        except OSError:
            self._overlay_top_level()
        else:
            for point in _mounted_at_top():
                self._overlay_host_path(point, MAX_DEPTH)
        for point in _data_mounts():
            if os.path.isdir(self._root + point) and not self._is_hidden(point):
                with contextlib.suppress(OSError):
                    self._layer.overlay([point], self._root + point)
        for name, mode in STARTS_EMPTY:
            self._start_empty(name, mode)
        if not os.path.lexists(self._root + "/var/run"):
            os.symlink("/run", self._root + "/var/run")

    def _overlay_top_level(self) -> None:
        linux.mount(self._layer.directory("root", 0o755), self._root, None, linux.MS_BIND)
        for entry in os.scandir("/"):
            if entry.is_symlink():
                os.symlink(os.readlink(entry.path), f"{self._root}/{entry.name}")
            elif entry.is_dir() and entry.name not in OWN_TOP_LEVEL:
                self._overlay_host_path(entry.path, MAX_DEPTH)

    def _overlay_host_path(self, path: str, depth: int) -> None:
        target = self._root + path
        inside = [each[len(path) :] for each in self._targets if each.startswith(path + "/")]
        try:
            self._layer.overlay([path], target, inside)
            return
        except OSError:
            must_grow = not all(os.path.lexists(path + each) for each in inside)
            children = (
                _children(path, MAX_CHILDREN_FOR_VOLUME if must_grow else MAX_CHILDREN) if depth else None
            )
        if children is None:
            self._bind_read_only(path, target)
            return
        os.makedirs(target, exist_ok=True)
        for child in children:
            if child.is_symlink():
                os.symlink(os.readlink(child.path), self._root + child.path)
            elif child.is_dir():
                self._overlay_host_path(child.path, depth - 1)
            elif child.is_file():
                self._bind_read_only(child.path, self._root + child.path)

    def _bind_read_only(self, path: str, target: str) -> None:
        if os.path.isdir(path):
            os.makedirs(target, exist_ok=True)
        else:
            touch(target)
        with contextlib.suppress(OSError):  # it stays an empty mount point rather than a writable one
            linux.mount(path, target, None, linux.MS_BIND | linux.MS_REC)
            linux.make_read_only(target)

    def _start_empty(self, name: str, mode: int) -> None:
        target = f"{self._root}/{name}"
        os.makedirs(target, exist_ok=True)
        linux.mount(self._layer.directory(name, mode), target, None, linux.MS_BIND)
        linux.restrict(target, SAFE)

    def _is_hidden(self, path: str) -> bool:
        return any(path == hidden or path.startswith(hidden + "/") for hidden in self._hidden)


def _children(path: str, most: int) -> list[os.DirEntry[str]] | None:
    """Return a directory's entries, or None if it has more than `most` or is no directory."""
    if not os.path.isdir(path):
        return None
    entries = list(os.scandir(path))
    return entries if len(entries) <= most else None


def _mounted_at_top() -> set[str]:
    points = {point for point, _ in linux.mounts() if point.count("/") == 1 and point != "/"}
    return points - {"/" + name for name in OWN_TOP_LEVEL}


def _data_mounts() -> list[str]:
    """Return the mount points of the host's other disks, outermost first. An overlay of / does not show them."""
    kinds = ("ext4", "ext3", "ext2", "xfs", "btrfs", "zfs", "nfs", "nfs4", "f2fs", "bcachefs", "fuseblk")
    points = [point for point, kind in linux.mounts() if kind in kinds and point != "/"]
    top = {"/" + name for name in OWN_TOP_LEVEL}
    shown = (point for point in points if "/" + point.split("/")[1] not in top and point.count("/") > 1)
    return sorted(shown)[:MAX_DATA_MOUNTS]


def touch(path: str) -> None:
    os.close(os.open(path, os.O_CREAT | os.O_WRONLY | os.O_CLOEXEC, 0o644))
