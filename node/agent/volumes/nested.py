"""Creates mount points for volumes that are mounted inside a ConfigMap, a Secret or the like.

Such a volume is read-only in the container, so the runtime cannot make them. A kubelet does the same.
"""

from __future__ import annotations

import posixpath
from collections.abc import Sequence
from pathlib import Path, PurePosixPath

from node.agent.errors import VolumeError
from node.runtime.interface import Mount


def make_places(outer: Mount, mounts: Sequence[Mount]) -> None:
    """Create mount points inside the volume of `outer` for the container's other mounts that are nested
    directly in it. Raises VolumeError."""
    targets = {_normalized_target(each): each for each in mounts}
    for target, inner in targets.items():
        if next((each for each in target.parents if each in targets), None) == _normalized_target(outer):
            place = Path(outer.host_path, target.relative_to(_normalized_target(outer)))
            try:
                _make_mount_point(place, is_directory=bool(inner.image) or Path(inner.host_path).is_dir())
            except OSError as error:
                raise VolumeError(f"unable to create nested volume mountpoints: {error}") from error


def _normalized_target(mount: Mount) -> PurePosixPath:
    return PurePosixPath(posixpath.normpath("/" + mount.container_path.lstrip("/")))


def _make_mount_point(place: Path, is_directory: bool) -> None:
    if place.exists():
        return
    _make_mount_point(place.parent, is_directory=True)
    if is_directory:
        place.mkdir()
        place.chmod(0o755)
    else:
        place.touch()
