"""Maps the path of a hostPath volume to a path on this machine. The machine has several nodes, and Balsa must not
change its own directories.

what `--host-mounts` names                the machine's path that it leads to
/var/lib/kubelet, /var/run/cdi            the node's (plugins/places.py)
/var/log/pods, /var/log/containers        the node's
/var/log                                  the node's, with those two and the machine's logs mounted in it
/sys/class/net, /sys/devices/virtual/net  those of the node's network namespace, also inside /sys
/, /run, /var, /var/lib, /dev, /proc      those of the node's own root
/etc, /usr and what root owns in them     likewise: the machine's files, whose changes stay in the node
what belongs to runtimes and networks     below `<node>/host`, whatever the machine has installed
what is closed to the user in /run, /mnt… below `<node>/host`
any other path that the machine has       the machine's
any other path                            below `<node>/host`

These rules decide at a path's first use, and path_record.py keeps the result. A node from 0.4.0 or earlier has no
rules for system paths, except /dev, /proc and /run/netns.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from node.agent.errors import VolumeError
from node.agent.plugins import mounts
from node.agent.plugins.places import CDI, KUBELET, Places
from node.agent.volumes import path_record
from node.agent.volumes.host_mounts import HostMount, covering
from node.agent.volumes.interface import Volume
from node.runtime.interface import Mount
from node.runtime.process.pod_mounts import NONE, PodMounts
from node.runtime.process.shim.node_root import NETNS, SYSTEM

LOGS, SYS = Path("/var/log"), Path("/sys")
INTERFACES = (SYS / "class/net", SYS / "devices/virtual/net")
MAX_LINKS = 40  # the kernel's limit
MAX_MACHINE_LOGS = 128  # the most entries of the machine's /var/log that a node shows; each is a mount
MODE = 0o755
_OF_ROOT = ("/", "/run", "/var", "/var/lib", "/dev")
_SOURCE_CODE = ("/usr/src", "/usr/local/src")  # images keep the user's project there
_OF_NODE_SOFTWARE = (
    NETNS, "/run/xtables.lock", "/run/containerd", "/run/crio", "/var/lib/containerd", "/var/lib/cni", "/opt/cni",
    "/etc/cni", "/etc/containerd", "/etc/kubernetes",
)  # fmt: skip
_FOR_SOFTWARE = ("/run", "/var/lib", "/mnt", "/opt", "/srv")
_OF_KERNEL = ("/dev", "/proc", "/sys", NETNS)


@dataclass(frozen=True, slots=True)
class NodePaths:
    places: Places
    netns_path: str | None = None  # None: the node has the machine's network
    mounted: Sequence[HostMount] = ()
    has_root: bool = True
    pod_mounts: PodMounts = NONE

    def find(self, path: str) -> Volume:
        """Resolve a hostPath to the machine's own path or to the node's, which may not exist yet. Raises
        VolumeError, OSError.
        """
        record = path_record.read(self.places.root) or path_record.Record()
        for _ in range(MAX_LINKS):
            found = self._substitute_volume(Path(os.path.normpath(path))) or self._choose(path, record)
            if (linked := self._behind_link(found)) is None:
                return found
            path = linked
        raise VolumeError(f"{path}: too many levels of symbolic links")

    def reach(self, volume: Volume) -> Path | None:
        """Return where the agent reaches a volume that lies in a pod's mount, or None for any other."""
        if volume.node_path:
            return self.pod_mounts.in_root.reach(Path(volume.node_path))
        return self.pod_mounts.in_machine.reach(Path(os.path.realpath(volume.path)))

    def remember(self, volume: Volume) -> None:
        """Keep a volume that is now in use on its side. Raises VolumeError, OSError."""
        if self.reach(volume):
            return  # it goes with the mount
        if named := self.kept_in_node(volume):
            if named not in _OF_ROOT:
                path_record.add(self.places.root, named, "node")
        elif not (volume.of_node or volume.node_path or self._is_mounted(volume.path)):
            path_record.add(self.places.root, os.path.realpath(volume.path), "machine")

    def kept_in_node(self, volume: Volume) -> str:
        """Return the path in place of which a volume has files of the node, or "". The directories of the kernel,
        the kubelet and the logs do not count, since nobody expects the machine's there."""
        own = self._named(volume) if volume.of_node else self.has_root and volume.node_path
        return str(own) if own and own != LOGS and not _is_below(Path(own), _OF_KERNEL) else ""

    def written(self, prefers_machine: bool, below: Path = Path("/")) -> Iterator[str]:
        """Yield the topmost paths that the rules give to the node now, and at which pods have left something."""
        for own in _entries(self._path_in_node_root(below)):
            path = below / own.name
            if own.is_symlink() or str(path) in _OF_KERNEL:
                continue
            if os.path.lexists(path) and (prefers_machine or str(path) in _OF_ROOT or not _is_replaced(path)):
                yield from self.written(prefers_machine, path)
            elif own.is_file() or _entries(own):
                yield str(path)

    def _choose(self, path: str, record: path_record.Record) -> Volume:
        real = Path(os.path.realpath(path))
        if (mount := covering(self.mounted, real)) and mount.read_only:
            return _in_mount(mount, real)
        side = self._side(real, record)
        if not os.path.exists(path):  # noqa: PTH110 - False too where we may not look
            is_made_again = side == "machine" and not _is_below(real, (*SYSTEM, *_OF_KERNEL, "/run"))
            if is_made_again or self.pod_mounts.in_machine.reach(real):
                return Volume(real)
        elif side == "node":
            if self.has_root and _is_below(real, SYSTEM) and not _is_replaced(real):
                return Volume(Path(path), node_path=str(real))
        elif side == "machine" or (record.prefers_machine and not _is_below(real, _OF_KERNEL)):
            return Volume(Path(path))
        elif not _is_replaced(real):
            return Volume(Path(path), node_path=str(real) if _is_of_root(real) else "")
        own = Volume(self._path_in_node_root(real), of_node=True, node_path=_seen_in_root(real))
        return self._substitute_volume(real) or own

    def _side(self, path: Path, record: path_record.Record) -> path_record.Side | None:
        """Return the recorded side of a path. What pods have made inside a volume of the node is the node's too."""
        own, side = self._path_in_node_root(path), record.paths.get(str(path))
        is_inside = any(record.paths.get(str(each)) == "node" for each in path.parents)
        if side is None and is_inside and os.path.lexists(own) and not _is_below(path, SYSTEM):
            side = "node"
        if side == "node" and not os.path.isdir(path) and not own.is_file() and not _entries(own):  # noqa: PTH112
            return None  # an empty directory was made where the machine's file or socket was still missing
        return side

    def _is_mounted(self, path: Path) -> bool:
        return any(path.is_relative_to(each.source) for each in self.mounted)

    def _named(self, volume: Volume) -> Path | None:
        """Return the path in the node of a volume below `<node>/host`, or None for any other."""
        is_below = volume.of_node and volume.path.is_relative_to(self.places.host)
        return "/" / volume.path.relative_to(self.places.host) if is_below else None

    def mounts_of_root(self) -> list[Mount]:
        """List the directories that are mounted into the node's own root, and create those that are the node's."""
        own = [(KUBELET, self.places.kubelet), (CDI[-1], self.places.cdi), *self._log_folders()]
        self.places.make()
        for _, directory in own:
            make_directory(directory)
        return [
            *(Mount(str(named), str(directory), of_node=True) for named, directory in own),
            *(Mount(str(it.target), os.path.realpath(it.source), it.read_only) for it in self.mounted),
        ]

    def _substitute_volume(self, path: Path) -> Volume | None:
        if mount := covering(self.mounted, path):
            return _in_mount(mount, path)
        if own := self.places.of_node(str(path)):
            return Volume(own, of_node=True, node_path=str(path))
        for named, own in self._log_folders():
            if path.is_relative_to(named):
                make_directory(own)
                return Volume(own / path.relative_to(named), of_node=True)
        if path == LOGS:
            return self._logs_volume()
        return self._sysfs_volume(path) if path.is_relative_to(SYS) else None

    def _path_in_node_root(self, path: Path) -> Path:
        return self.places.host / path.relative_to("/")

    def _behind_link(self, volume: Volume) -> str | None:
        """Resolve the first symlink that a pod has left on the way to a volume, in the node's files or in a pod's
        mount. Return the resulting path of the node, or None if there is no symlink."""
        named = self._named(volume)
        path = named or Path(volume.node_path or os.path.realpath(volume.path))
        view = self.pod_mounts.in_root if volume.node_path else self.pod_mounts.in_machine
        for part in (*reversed(path.parents), path):
            seen = view.reach(part) or (named and self._path_in_node_root(part))
            if seen and seen.is_symlink():
                return str(part.parent / seen.readlink() / path.relative_to(part))
        return None

    def _log_folders(self) -> Iterator[tuple[Path, Path]]:
        yield LOGS / "pods", self.places.pod_logs
        yield LOGS / "containers", self.places.container_logs

    def _logs_volume(self) -> Volume:
        inner = {each.name: Volume(each) for each in _logs_of_machine()}
        for named, own in self._log_folders():
            make_directory(own)
            inner[named.name] = Volume(own, of_node=True)
        directory = self._path_in_node_root(LOGS)
        make_directory(directory)
        for name, each in inner.items():  # no runtime can make mount points in a read-only mount
            if each.path.is_dir():
                make_directory(directory / name)
            elif not os.path.lexists(directory / name):
                (directory / name).touch()
        return Volume(directory, of_node=True, inner=inner)

    def _sysfs_volume(self, path: Path) -> Volume | None:
        around = [each for each in INTERFACES if each.is_relative_to(path)]
        is_inside = any(path.is_relative_to(each) for each in INTERFACES)
        shows_interfaces = around or is_inside
        if not shows_interfaces or self.netns_path is None:
            return None
        if not mounts.mount_sysfs(self.netns_path, self.places.sysfs):
            return None

        def of_node(each: Path) -> Volume:
            return Volume(self.places.sysfs / each.relative_to(SYS), of_node=True)

        if is_inside:
            return Volume(of_node(path).path.resolve(), of_node=True)
        return Volume(path, inner={str(each.relative_to(path)): of_node(each) for each in around})


def _in_mount(mount: HostMount, path: Path) -> Volume:
    source = mount.source / path.relative_to(mount.target)
    return Volume(source, read_only=mount.read_only, in_read_only_mount=mount.read_only)


def _is_below(path: Path, directories: Sequence[str]) -> bool:
    return any(map(path.is_relative_to, directories))


def _entries(directory: Path) -> list[Path]:
    try:
        return list(directory.iterdir())
    except OSError:
        return []


def _is_replaced(path: Path) -> bool:
    """Tell whether the node has its own in place of this path of the machine, which would be of no use to a pod."""
    if _is_below(path, _OF_NODE_SOFTWARE):
        return True
    if not _is_below(path, _FOR_SOFTWARE) or os.access(path, os.W_OK) or not path.is_dir():
        return False
    return not os.access(path, os.R_OK) or not any(path.iterdir())


def _is_of_root(path: Path) -> bool:
    """Tell whether a path of the machine is a system path, which the node's own root has too."""
    if str(path) in _OF_ROOT or path.is_relative_to("/proc"):
        return True
    if not _is_below(path, SYSTEM) or _is_below(path, _SOURCE_CODE):
        return False
    # A user's folder or another disk is no part of the system, wherever it lies.
    found, top = path.stat(), Path(*path.parts[:2]).stat()
    return (found.st_uid, found.st_dev) == (top.st_uid, top.st_dev)


def _seen_in_root(path: Path) -> str:
    """Return where the node's root has this path of the node's directory, or "" if it shows the machine's there."""
    return "" if _is_below(path, SYSTEM) and os.path.lexists(path) else str(path)


def make_directory(path: Path) -> None:
    """Create a directory with its parents, which every user can enter whatever the agent's umask. Raises
    OSError.
    """
    if not path.is_dir():
        make_directory(path.parent)
        path.mkdir(exist_ok=True)
        path.chmod(MODE)


def _logs_of_machine() -> list[Path]:
    try:
        found = [each for each in LOGS.iterdir() if not each.is_symlink()]
    except OSError:
        return []
    return sorted(found, key=lambda each: (len(each.suffixes), each))[:MAX_MACHINE_LOGS]  # rotated ones last
