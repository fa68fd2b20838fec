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
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from node.agent.errors import VolumeError
from node.agent.plugins import mounts
from node.agent.plugins.places import CDI, KUBELET, Places
from node.agent.volumes.host_mounts import HostMount, covering
from node.agent.volumes.interface import Volume
from node.runtime.interface import Mount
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


@dataclass(frozen=True, slots=True)
class NodePaths:
    places: Places
    netns_path: str | None = None  # None: the node has the machine's network
    mounted: Sequence[HostMount] = ()

    def find(self, path: str) -> Volume:
        """Resolve a hostPath to the machine's own path if that exists, or else to the node's private substitute,
        which may not exist yet. Special paths are resolved first. Raises VolumeError, OSError.
        """
        for _ in range(MAX_LINKS):
            if special := self._substitute_volume(Path(os.path.normpath(path))):
                return special
            real = Path(os.path.realpath(path))
            if os.path.exists(path) and not _is_replaced(real):  # noqa: PTH110 - False too where we may not look
                return Volume(Path(path), node_path=str(real) if _is_of_root(real) else "")
            if special := self._substitute_volume(real):
                return special
            if (linked := self._behind_link(real)) is None:
                return Volume(self._path_in_node_root(real), of_node=True, node_path=_seen_in_root(real))
            path = linked
        raise VolumeError(f"{path}: too many levels of symbolic links")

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
            return Volume(mount.source / path.relative_to(mount.target), read_only=mount.read_only)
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

    def _behind_link(self, path: Path) -> str | None:
        """Resolve the first symlink that a pod has left along this path in the node's private hostPath tree,
        and return the resulting path of the node, or None if there is no symlink."""
        for part in (*reversed(path.parents), path):
            if self._path_in_node_root(part).is_symlink():
                return str(part.parent / self._path_in_node_root(part).readlink() / path.relative_to(part))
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


def _is_below(path: Path, directories: Sequence[str]) -> bool:
    return any(map(path.is_relative_to, directories))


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
