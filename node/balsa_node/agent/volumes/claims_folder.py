"""Keeps the data of claims in the user's folder, if one is mounted where kind's storage class has its volumes.

    <node>/claims-folder          a link to that folder, for as long as it is mounted
    <node>/local-volumes/NAME     a link to ../claims-folder/NAME_NAMESPACE_CLAIM, which is kind's name for it

So the data outlasts the cluster, follows a folder that has moved, and is out of reach once the mount is removed.
"""

from collections.abc import Sequence
from pathlib import Path

from balsa_control_plane.api.meta import Object
from balsa_node.agent.errors import VolumeError
from balsa_node.agent.path_names import segment
from balsa_node.agent.volumes.host_mounts import HostMount, covering

IN_NODE = Path("/var/local-path-provisioner")
_LINK = "claims-folder"


def follow(node_root: Path, mounts: Sequence[HostMount]) -> None:
    """Point a node at the folder that its mounts name, or at none. Raises OSError."""
    link = node_root / _LINK
    mount = covering(mounts, IN_NODE)
    folder = mount.source / IN_NODE.relative_to(mount.target) if mount and not mount.read_only else None
    if link.is_symlink() and link.readlink() != folder:
        link.unlink()
    if folder and not link.is_symlink():
        link.symlink_to(folder)


def place(directory: Path, volume: Object, mode: int) -> bool:
    """Create a new volume in the user's folder, with `directory` as the link to it. Return False if the node has no
    such folder. Raises VolumeError, OSError."""
    link = directory.parents[1] / _LINK
    if not link.is_symlink():
        return False
    claim = volume["spec"].get("claimRef") or {}
    name = segment("_".join((directory.name, claim.get("namespace", ""), claim.get("name", ""))))
    data = link.readlink() / name
    data.mkdir(parents=True, exist_ok=True)
    data.chmod(mode)
    directory.parent.mkdir(exist_ok=True)
    directory.symlink_to(Path("..", _LINK, name))
    return True


def data_of(directory: Path) -> Path | None:
    """Return the path of a volume's data in the user's folder, or None if the node keeps the data itself."""
    if not directory.is_symlink() or directory.readlink().parent != Path("..", _LINK):
        return None
    return directory.parents[1] / _LINK / directory.readlink().name


def require_reachable(directory: Path) -> None:
    """Raise VolumeError for a volume whose data is in a folder that the node no longer has."""
    if (data := data_of(directory)) and not data.is_dir():
        raise VolumeError(
            f"the volume's data is in {IN_NODE / data.name}, which the node does not have any more; add the "
            f"folder that contains it to the setting mounts, as PATH:{IN_NODE}"
        )
