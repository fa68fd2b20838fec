"""Prepares a node's directory when its agent starts: boots the node if it was off, and takes over what an earlier
release has left."""

from __future__ import annotations

from pathlib import Path

from component_base.program import logs
from node.agent.errors import VolumeError
from node.agent.plugins.places import Places
from node.agent.volumes import cleanup, path_record, pod_files
from node.agent.volumes.node_paths import NodePaths
from node.runtime import boot, leftovers
from node.runtime.process import node_client

_log = logs.get("node.volumes")


def prepare(places: Places, first_node: Path | None = None) -> None:
    """Prepare the directory. A new node treats hostPaths as the machine's `first_node` does. Raises OSError."""
    try:
        _boot(places)
    except (VolumeError, OSError) as error:
        _log.warning("the node's boot is incomplete", reason=error)
    try:
        _begin_record(places, first_node)
    except VolumeError as error:  # pods without a hostPath can still run
        _log.warning("the record of hostPaths cannot be read", reason=error)
    pod_files.lay_out(places)  # last, since it removes the sign of an early release


def _boot(places: Places) -> None:
    if boot.current(root := places.root):
        return
    is_running = bool(leftovers.keepers(root) or node_client.init_pid(root / leftovers.BUILT_IN))
    # A node without a record comes from a saved cluster, or from a release that kept the files below /run.
    if not is_running and path_record.exists(root):
        cleanup.remove(places.host / "run")
    boot.begin(root, is_running)


def _begin_record(places: Places, first_node: Path | None) -> None:
    if path_record.read(places.root):
        return
    model = first_node if first_node and not _has_run(places.root) else places.root
    prefers_machine = _prefers_machine(model)
    written = NodePaths(places).written(prefers_machine)
    path_record.write(places.root, path_record.Record(1, prefers_machine, dict.fromkeys(written, "node")))


def _prefers_machine(root: Path) -> bool:
    """Tell whether a node comes from 0.4.0 or earlier, when `pods` was not yet a link."""
    is_early = _has_run(root) and not (root / "pods").is_symlink()
    record = path_record.read(root)
    return record.prefers_machine if record else is_early


def _has_run(root: Path) -> bool:
    return any((root / each).exists() for each in ("pods", leftovers.BUILT_IN, leftovers.CONTAINERD))
