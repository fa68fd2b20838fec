"""The real node agent on a runtime in memory, whose containers outlive the agent as real ones do."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace

from certs import tls
from certs.kubeconfig import KubeConfig
from component_base.program.process import Lifecycle
from control_plane.client.client import Client
from node.agent import machine
from node.agent.agent import Agent, Options
from node.agent.eviction.manager import EvictionSettings
from node.agent.node_object import Disk, Machine, Settings
from node.agent.plugins.edits import Edits
from node.agent.plugins.hub import Plugins
from node.agent.plugins.registration import RegistrationServer
from node.agent.volumes import local_path
from node.runtime.interface import ContainerState, ContainerStatus, SandboxConfig
from tests.node.agent.doubles import FakeRuntime, HostNetwork
from tests.sim.cluster.network import Socket
from tests.sim.cluster.process import USER, now
from tests.sim.cluster.programs import HOME, PKI

CPUS = 4
_STOP_S = 1.0  # for which a container goes on after SIGTERM
_GIB = 1 << 30
_MACHINE = Machine(
    CPUS, 8 * _GIB, 8 * _GIB, Disk(100 * _GIB, 100 * _GIB), 32768, 100, "amd64", "6.1", "Linux", "id", "id", "boot"
)  # fmt: skip


def adapt() -> None:
    """Patch what would measure the real machine or listen on it, and stand in for the driver of the devices."""

    async def no_edits(*_) -> Edits:
        return Edits()

    machine.measure = lambda *_: _MACHINE
    RegistrationServer.start = lambda _: asyncio.sleep(0)
    Plugins.edits = no_edits


class Runtime(FakeRuntime):
    """The containers of one node. The command `sleep N` ends by itself, and any other runs until it is stopped."""

    def __init__(self, node: str, on_start: Callable[[str, SandboxConfig], None]) -> None:
        super().__init__()
        self._node, self._on_start = node, on_start
        self._addresses = 0

    def running_pods(self) -> list[SandboxConfig]:
        running = (each for each in self.containers.values() if each.state is ContainerState.RUNNING)
        return [self._pod_of(each) for each in running]

    async def start(self) -> None:
        self.queue = asyncio.Queue()  # a killed agent still waits at the old one

    async def run_pod_sandbox(self, config: SandboxConfig) -> str:
        made = await super().run_pod_sandbox(config)
        self._addresses += 1
        address = f"10.244.{self._node[-1]}.{self._addresses % 250 + 2}"
        self.sandboxes[made] = replace(self.sandboxes[made], ips=(address,))
        return made

    async def start_container(self, container_id: str) -> None:
        await asyncio.sleep(asyncio.get_running_loop().rng.uniform(0, 0.2))
        await super().start_container(container_id)
        status = self.containers[container_id]
        self._on_start(self._node, self._pod_of(status))
        if status.config.command:
            ends_at_s = now.time_s + float(status.config.command[1])
            asyncio.get_running_loop().at(ends_at_s, USER.context, self._finish, container_id)

    async def stop_container(self, container_id: str, timeout_s: float) -> None:
        await asyncio.sleep(min(timeout_s, _STOP_S))
        await super().stop_container(container_id, timeout_s)

    def _finish(self, container_id: str) -> None:
        status = self.containers.get(container_id)
        if status is not None and status.state is ContainerState.RUNNING:
            self.exit(container_id, 0)

    def _pod_of(self, container: ContainerStatus) -> SandboxConfig:
        return self.sandboxes[container.sandbox_id].config


async def run_agent(name: str, runtime: Runtime, lifecycle: Lifecycle) -> None:
    """Do what `balsa node` does, but for the choice of the runtime and the network."""
    root, number = HOME / name, name[-1]
    root.mkdir(exist_ok=True)
    annotations = {local_path.ROOT_ANNOTATION: str(root / local_path.DIRECTORY)}
    settings = Settings(name, f"172.30.0.1{number}", f"10.244.{number}.0/24", annotations=annotations)
    options = Options(settings, root, proxy_mode="none", eviction=EvictionSettings(()))
    client = Client(KubeConfig.load(PKI / f"{name}.kubeconfig"), "kubelet")
    agent = Agent(options, client, runtime, HostNetwork())
    context = tls.server_context(PKI / f"{name}.crt", PKI / f"{name}.key", PKI / "ca.crt")
    try:
        await agent.start(Socket(settings.port), context)
        await lifecycle.until_stopped(*agent.tasks)
    finally:
        await agent.stop()
        await client.close()
