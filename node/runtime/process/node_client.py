"""The agent's side of a node's PID 1 (shim/node_init.py): starts it, and has its root built when a pod needs it."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from component_base.program.overload import stretched
from node import linux
from node.network.interface import Network
from node.runtime.interface import CreateError, Mount, RuntimeError_
from node.runtime.process.shim.probe import VOLATILE
from node.runtime.process.shim_client import SOCKET_NAME, SPAWN_TIMEOUT_S, ShimClient, Spawner
from node.runtime.process.spec import Host

_DIRECTORY = "init"  # below the runtime's


@dataclass(frozen=True, slots=True)
class NodeLayout:
    """What a node's root is made of. The `container_path` of each mount is its path in the node."""

    name: str
    root: Path
    mounts: Sequence[Mount] = ()


class NodeClient:
    def __init__(self, runtime_root: Path, layout: NodeLayout, spawner: Spawner) -> None:
        self._directory, self._layout, self._spawner = runtime_root / _DIRECTORY, layout, spawner
        self._init = ShimClient(self._directory)
        self._starting = asyncio.Lock()
        self._may_have_root = True  # an earlier agent may have had it built

    async def start(self, network: Network) -> int:
        """Start the node's PID 1 unless it runs, and return its PID on the machine. Raises CreateError, OSError."""
        async with self._starting:
            if pid := self._init.pid():
                return pid
            self._directory.mkdir(exist_ok=True)
            (self._directory / SOCKET_NAME).unlink(missing_ok=True)
            config = {
                "is_node": True,
                "hostname": self._layout.name[:64],
                "netns_path": network.host_netns_path,
                "lifeline_pid": network.lifeline_pid,
            }
            (self._directory / "shim.json").write_text(json.dumps(config))
            self._may_have_root = False
            await self._spawner.spawn_shim(self._directory)
            if not (pid := self._init.pid()):
                raise CreateError("the node's PID 1 has ended")
            return pid

    async def machine_view(self) -> int:
        """Return PID 1's descriptor of the machine's view, or -1 while the node has no root. Raises CreateError."""
        return await self._request("status")

    async def build_root(self, host: Host, networks: Mapping[str, str]) -> int:
        """Give the node its root, with these sandboxes' network namespaces. Return what `machine_view` would."""
        mounts = [
            {"source": it.host_path, "target": it.container_path, "read_only": it.read_only, "of_node": it.of_node}
            for it in sorted(self._layout.mounts, key=lambda each: Path(each.container_path))
        ]  # fmt: skip
        layout = {
            "root": str(self._layout.root),
            "mounts": mounts,
            "hidden": list(host.hidden),
            "overlay_options": host.isolation.overlay_options.replace(VOLATILE, ""),
        }
        self._may_have_root = True
        view = await self._request("root", "/proc/self/ns/mnt", layout=layout)
        for each in list(networks):
            await self.show_network(each, networks.get(each, ""))
        return view

    async def show_network(self, sandbox_id: str, netns_path: str) -> None:
        """Name a sandbox's network namespace in the node's /run/netns, or remove the name if there is no path."""
        if not self._may_have_root:
            return
        with contextlib.suppress(CreateError):  # the node or the sandbox has ended
            await self._request("netns", netns_path, name=f"cni-{sandbox_id[:32]}")

    async def _request(self, op: str, namespace: str = "", **fields: Any) -> int:
        try:
            with contextlib.ExitStack() as opened:
                fds = [opened.enter_context(Path(namespace).open()).fileno()] if namespace else []  # noqa: ASYNC230
                async with asyncio.timeout(stretched(SPAWN_TIMEOUT_S)):
                    return int((await self._init.request(op, fds, **fields))["machine"])
        except (OSError, RuntimeError_) as error:
            why = str(error) or "its PID 1 does not answer"
            raise CreateError(f"the node's root cannot be set up: {why}") from error


def kill(runtime_root: Path, timeout_s: float) -> None:
    """Kill a node's PID 1, and with it whatever its pods have left running in the node."""
    with contextlib.suppress(OSError):
        ending = linux.pidfd_open(pid := ShimClient(runtime_root / _DIRECTORY).pid())
        try:
            os.kill(pid, signal.SIGKILL)
            linux.has_ended(ending, timeout_s)
        finally:
            os.close(ending)
