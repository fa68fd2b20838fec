"""Ends every pod of a node without its agent, whichever runtime it had: for the launcher."""

from __future__ import annotations

import contextlib
import json
from pathlib import Path

from node.runtime import boot

CONTAINERD, BUILT_IN = "containerd", "runtime"  # the runtimes' directories, below the node's


def end_pods(node_root: Path) -> None:
    """Kill all pods of a node, in the built-in runtime and in containerd, and block until they are gone. Its
    next start is a boot."""
    end_processes(node_root)
    end_containerd(node_root)
    boot.end(node_root)


def keepers(node_root: Path) -> list[int]:
    """List the PIDs of the processes that all pods of a node descend from: their shims, or the process that
    supervises containerd."""
    from node.runtime.process.sandbox import Sandbox

    found = []
    for directory in (node_root / BUILT_IN / "sandboxes").glob("*"):
        with contextlib.suppress(OSError):
            found.append(Sandbox.shim_pid(directory))
    if (node_root / CONTAINERD).exists():
        from node.runtime.cri.containerd import keeper, local

        if local.is_kept(node_root / CONTAINERD):
            with contextlib.suppress(OSError, ValueError):
                found.append(int((node_root / CONTAINERD / keeper.PID).read_text()))
    return [pid for pid in found if pid]


def end_processes(node_root: Path, but: str = "") -> bool:
    """Kill the pods of the built-in runtime, except those with the handler `but`. Return whether any were
    spared.
    """
    from node.runtime.process.runtime import kill_all  # most commands end no pod

    root = node_root / BUILT_IN
    stay = [each for each in (root / "sandboxes").glob("*") if but and _runtime_handler_of(each) == but]
    kill_all(root, stay)
    return bool(stay)


def _runtime_handler_of(sandbox: Path) -> str:
    try:
        return str(json.loads((sandbox / "sandbox.json").read_bytes())["config"].get("handler"))
    except (OSError, ValueError, KeyError):
        return ""


def end_containerd(node_root: Path) -> None:
    if (node_root / CONTAINERD).exists():
        from node.runtime.cri.containerd import local

        local.end(node_root / CONTAINERD)
