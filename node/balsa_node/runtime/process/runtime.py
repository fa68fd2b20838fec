"""ProcessRuntime: the agent's side of the `process` runtime (see interface.py for the contract).

The shims are the source of truth for processes; this side remembers their reports and the requested configuration.
Both are on disk (records.py), so `start` finds every pod of an earlier agent: a shim that answers goes on being
used, one that does not has taken its pod with it.
"""

import asyncio
import contextlib
import dataclasses
import os
import secrets
import signal
import time
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from pathlib import Path

from balsa_base.program.overload import stretched
from balsa_node import disk_usage, linux
from balsa_node.images.interface import NOBODY, HeldImage, PullRequest
from balsa_node.network.errors import NetworkError
from balsa_node.network.interface import Network, PodNetwork
from balsa_node.runtime.interface import (
    ContainerConfig,
    ContainerState,
    ContainerStatus,
    ContainerUser,
    CreateError,
    DiskUsage,
    ExecResult,
    ImageStatus,
    Mount,
    NoHandler,
    NotFound,
    NotRunning,
    Resources,
    RuntimeError_,
    RuntimeEvent,
    SandboxConfig,
    SandboxState,
    SandboxStatus,
    Streams,
    UpdateError,
)
from balsa_node.runtime.process import (
    limits,
    mounts,
    node_client,
    pod_mounts,
    spec,
    streaming,
    visible,
    volume_owners,
    volumes,
)
from balsa_node.runtime.process.events import Events
from balsa_node.runtime.process.exec_output import ExecOutput
from balsa_node.runtime.process.images import ImageStore
from balsa_node.runtime.process.isolation import Isolation, can_change_user
from balsa_node.runtime.process.records import ContainerRecord, Records, SandboxRecord
from balsa_node.runtime.process.sandbox import REASON_UNKNOWN, Container, Sandbox
from balsa_node.runtime.process.shim import own_users, processes
from balsa_node.runtime.process.shim_client import ShimClient, ShimGone, Spawner

STOP_TIMEOUT_S = 10.0  # the time for a shim to kill its pod and end, before it is killed itself
# RuntimeClass handlers. Every node of kind has the last two, and manifests name them for ordinary containers.
HANDLERS = ("", "balsa", "runc", "test-handler")
# The host IDs for pods with their own users, which nothing else on a machine uses (systemd's UIDS-GIDS.md).
OWN_USERS = range(0x70000000, 0x7FFF0000, own_users.COUNT)
KILL_SLACK_S = 10.0  # added to a container's grace period, for SIGKILL to take effect


class ProcessRuntime:
    name = "process"
    version = "0.10.0"  # as in pyproject.toml; reading the metadata would slow each start
    handlers = HANDLERS

    def __init__(
        self,
        root: Path,
        network: Network,
        hidden: Sequence[Path] = (),
        images: ImageStore | None = None,
        quick_stop: bool = False,
        layout: node_client.NodeLayout | None = None,
        shared: Sequence[Mount] = (),
    ) -> None:
        """Set up the built-in runtime in its own directory `root`. Pods must not see that directory or the
        `hidden` paths. With `quick_stop`, a container ends at once if the kernel would drop its stop signal.
        With a `layout`, pods run in a node that has its own PID 1 and root. Containers of the machine's programs
        see the `shared` paths."""
        self._quick_stop = quick_stop
        self._shared = shared
        self._root = root
        self._network = network
        self._hidden = (root, *hidden)
        self._records = Records(root)
        self._images = images or ImageStore(root / "images")
        self._spawner = Spawner()
        self._node = (
            node_client.NodeClient(root, layout, self._spawner, self._running_mounts) if layout else None
        )
        self._networks: dict[str, str] = {}  # the path of each live sandbox's own network namespace
        self._lingering: list[ExecOutput] = []
        self._creating = 0  # the number of containers that are being created and have no record yet
        self._events = Events()
        self._sandboxes: dict[str, Sandbox] = {}
        self._containers: dict[str, Container] = {}
        self._host = spec.Host(Isolation(False, reason="not started"), limits.Limiter(0), ())

    def isolation(self) -> str:
        """Describe what separates pods from the host here, for the node's condition and `balsa doctor`."""
        return f"{self._host.isolation}; limits by {self._host.limiter.explanation}"

    @property
    def isolated(self) -> bool:
        return self._host.isolation.isolated

    @property
    def has_node_root(self) -> bool:
        """Tell whether new pods get a node with its own PID 1 and root, in which mounts propagate."""
        return self._node is not None

    @property
    def has_layers_on_disk(self) -> bool:
        """Tell whether an overlay can write to the file system of the runtime's directory."""
        return self._host.isolation.layers_on_disk

    def mounts_of_pods(self) -> pod_mounts.PodMounts:
        """Find what pods have mounted into the node. Raises OSError."""
        return self._node.mounts_of_pods(self._host) if self._node else pod_mounts.NONE

    def shared_with(self, container_id: str) -> list[str]:
        """List the paths of `--mounts` that a container sees because it runs the machine's programs."""
        container = self._containers.get(container_id)
        made = self._records.load_mounts(container.record) if container else []
        return [mount["source"] for mount in made if mount.get("shared")]

    async def withdraw_from_root(self, target: str, *, only_writing: bool) -> None:
        """Unmount a path of the user's from the node's root, or make it read-only. Raises OSError."""
        if self._node:
            await self._node.withdraw(target, only_writing=only_writing)

    def node_limiter(self, cpu_quota_us: int) -> limits.Limiter:
        """Return the limiter of the cgroup that holds all pods, and keep containers within its CPU quota."""
        limiter = dataclasses.replace(self._host.limiter, node_quota_us=cpu_quota_us)
        self._host = dataclasses.replace(self._host, limiter=limiter)
        return limiter

    async def start(self) -> None:
        (self._root / "probe").mkdir(parents=True, exist_ok=True)
        isolation = Isolation(**await self._spawner.probe(self._root / "probe"))
        await self._spawner.close()  # a node without pods needs no spawner
        if not isolation.isolated or isolation.own_user_namespace or not self._network.lifeline_pid:
            self._node = None
        self._images.obstacle = isolation.obstacle_to_images
        hidden = visible.hidden_paths(self._hidden, self._shared)
        self._host = spec.Host(isolation, limits.detect(self._root), hidden, self._shared)
        await asyncio.gather(
            *(self._adopt_sandbox(record) for record in list(self._records.load_sandboxes()))
        )
        if self._node:
            with contextlib.suppress(CreateError):  # its PID 1 does not run
                await self._node.machine_view()
        limits.sweep(self._root)
        # Left by an agent that was killed before it recorded the sandbox.
        for sandbox_id in await self._network.allocated():
            if sandbox_id not in self._sandboxes:
                await self._network.teardown_pod(sandbox_id)

    async def close(self) -> None:
        if self._node:
            self._node.close()
        for sandbox in self._sandboxes.values():
            sandbox.shim.close()
        for output in self._lingering:
            output.close()
        await self._images.close()
        await self._spawner.close()
        self._events.close()

    # sandboxes

    async def run_pod_sandbox(self, config: SandboxConfig) -> str:
        if config.handler not in HANDLERS:
            raise NoHandler(config.handler)
        record = SandboxRecord(secrets.token_hex(32), config, time.time_ns())
        try:
            network = await self._set_up_network(record)
            record.ips = network.ips
            record.netns_path = network.netns_path or ""
            record.first_user = self._first_user(config)
            record.node_pid = await self._node.start(self._network) if self._node else 0
            self._records.save_sandbox(record)
            sandbox = self._new_sandbox(record)
            sandbox.write_shim_config(self._host.isolation, self._network.lifeline_pid)
            await self._spawner.spawn_shim(sandbox.directory)
            await sandbox.connect()
            await self._show_network(record)
        except BaseException as error:
            await self._discard_sandbox(record)
            if isinstance(error, (OSError, NetworkError)):  # a full disk, no address left, no network
                raise CreateError(f"failed to set up the sandbox of pod {config.name!r}: {error}") from error
            raise
        return record.id

    def _first_user(self, config: SandboxConfig) -> int:
        """Choose the first host UID of an unused ID range for a pod with its own user namespace, or return 0 if the
        pod gets no range.
        """
        isolation = self._host.isolation
        if not config.own_users or not isolation.isolated or isolation.user_namespace:
            return 0
        taken = {sandbox.record.first_user for sandbox in self._sandboxes.values()}
        return secrets.choice([user for user in OWN_USERS if user not in taken])

    async def _set_up_network(self, record: SandboxRecord) -> PodNetwork:
        if record.config.host_network:
            return PodNetwork((), self._network.host_netns_path)
        return await self._network.setup_pod(record.id)

    async def _show_network(self, record: SandboxRecord) -> None:
        if self._node and not record.config.host_network:
            self._networks[record.id] = record.netns_path
            await self._node.show_network(record.id, record.netns_path)

    async def _tear_down_network(self, record: SandboxRecord) -> None:
        if record.config.host_network:
            return
        self._networks.pop(record.id, None)
        if self._node:
            await self._node.show_network(record.id, "")
        await self._network.teardown_pod(record.id)

    async def _node_views(self, pod: SandboxRecord, config: ContainerConfig) -> mounts.NodeViews:
        """Find the namespaces from which a container gets its hostPaths. The first that needs the node's root has
        it built; from then on all see what pods mount there."""
        host_paths = [mount for mount in config.mounts if mounts.is_host_path(mount, pod.config.uid)]
        if not self._node or not pod.node_pid or not (host_paths or pod.config.host_pid):
            return mounts.NodeViews(pod.node_pid)
        view = await self._node.machine_view()
        if view < 0 and (pod.config.host_pid or any(map(mounts.needs_root, host_paths))):
            view = await self._node.build_root(self._host, self._networks)
        return mounts.NodeViews(pod.node_pid, view)

    async def _discard_sandbox(self, record: SandboxRecord) -> None:
        if sandbox := self._sandboxes.pop(record.id, None):
            sandbox.shim.close()
            with contextlib.suppress(ProcessLookupError):
                sandbox.kill_shim()
        await self._tear_down_network(record)
        self._records.remove_sandbox(record.id)

    async def stop_pod_sandbox(self, sandbox_id: str) -> None:
        sandbox = self._sandboxes.get(sandbox_id)
        if sandbox is None:
            return
        try:
            async with asyncio.timeout(stretched(STOP_TIMEOUT_S)):
                await sandbox.shim.request("shutdown")
        except ShimGone, TimeoutError:
            sandbox.kill_shim()
        sandbox.lost()
        await self._tear_down_network(sandbox.record)
        if not sandbox.record.stopped:
            sandbox.record.stopped = True
            with contextlib.suppress(OSError):  # Removing a pod is how a full disk gets room again.
                self._records.save_sandbox(sandbox.record)

    async def remove_pod_sandbox(self, sandbox_id: str) -> None:
        sandbox = self._sandboxes.get(sandbox_id)
        if sandbox is None:
            return
        await self.stop_pod_sandbox(sandbox_id)
        self._sandboxes.pop(sandbox_id, None)
        for container_id in sandbox.containers:
            self._containers.pop(container_id, None)
        self._records.remove_sandbox(sandbox_id)

    async def list_pod_sandboxes(self) -> list[SandboxStatus]:
        return [_sandbox_status(sandbox) for sandbox in self._sandboxes.values()]

    async def pod_sandbox_status(self, sandbox_id: str) -> SandboxStatus:
        return _sandbox_status(self._require_sandbox(sandbox_id))

    def sandbox_root(self, sandbox_id: str) -> Path:
        """Return the path under /proc through which the agent can reach the sandbox's mounts."""
        return Path(f"/proc/{self._require_sandbox(sandbox_id).shim.pid()}/root")

    # containers

    async def create_container(self, sandbox_id: str, config: ContainerConfig) -> str:
        self._creating += 1
        try:
            return await self._create_container(sandbox_id, config)
        finally:
            self._creating -= 1

    async def _create_container(self, sandbox_id: str, config: ContainerConfig) -> str:
        sandbox = self._require_sandbox(sandbox_id)
        if not sandbox.ready:
            raise CreateError(f"sandbox {sandbox_id} is not ready")
        image = self._images.resolve(config.image, bool(config.command))
        if not image.layers and not sandbox.builds_views():
            sandbox.retire()
            raise CreateError("the pod's sandbox was started before an upgrade of Balsa, and is replaced")
        if not image.layers or any(
            mounts.is_host_path(it, sandbox.record.config.uid) for it in config.mounts
        ):
            hidden = visible.hidden_paths(self._hidden, self._shared)  # /etc may have new private files
            self._host = dataclasses.replace(self._host, hidden=hidden)
        node = await self._node_views(sandbox.record, config)
        container_id = secrets.token_hex(32)
        pod = sandbox.record
        others = {mount.image: self._images.volume(mount.image) for mount in config.mounts if mount.image}
        launch = spec.build(
            pod.config, pod.ips, container_id, config, image, self._host, others, pod.first_user, node
        )
        if self._node:
            launch["mounts"] = await self._node.make_current(launch["mounts"], self._host)
        image_ref = image.digest or image.id or image.reference
        user = ContainerUser(launch["uid"], launch["gid"], tuple(launch["groups"]))
        await volume_owners.follow(config.mounts, user, self._host.isolation.ids)
        record = ContainerRecord(
            container_id, sandbox_id, config, time.time_ns(), image_ref, image.config, user
        )
        if not self.isolated:
            volumes.link(self._records.container_directory(sandbox_id, container_id), launch)
        self._records.save_container(record, launch)
        self._containers[container_id] = sandbox.add(record, None)
        self._events.publish(RuntimeEvent(sandbox_id, pod.config.uid))
        return container_id

    async def start_container(self, container_id: str) -> None:
        container = self._require_container(container_id)
        answer = await self._require_sandbox(container.record.sandbox_id).shim.request(
            "start", cid=container_id
        )
        container.update(answer["status"])

    async def stop_container(self, container_id: str, timeout_s: float, quick: bool = False) -> None:
        container = self._containers.get(container_id)
        if container is None or container.state != ContainerState.RUNNING:
            return
        record = container.record
        timeout_s = max(timeout_s, 0.0)
        quick = quick or self._quick_stop
        number = spec.stop_signal(record.config, record.image_config) if timeout_s else signal.SIGKILL
        shim = self._require_sandbox(record.sandbox_id).shim
        with contextlib.suppress(NotFound, ShimGone):
            request = shim.request(
                "stop", cid=container_id, signal=int(number), timeout_s=timeout_s, quick=quick
            )
            async with asyncio.timeout(timeout_s + stretched(KILL_SLACK_S)):
                answer = await request
            container.update(answer["status"])

    async def signal_container(self, container_id: str, number: signal.Signals) -> None:
        container = self._require_container(container_id)
        shim = self._require_sandbox(container.record.sandbox_id).shim
        await shim.request("signal", cid=container_id, signal=int(number), quick=self._quick_stop)

    async def update_container(
        self, container_id: str, resources: Resources, annotations: Mapping[str, str]
    ) -> None:
        container = self._require_container(container_id)
        record = container.record
        if resources != record.config.resources:
            await self._change_limits(container_id, record.config.resources, resources)
        record.config = dataclasses.replace(record.config, resources=resources, annotations=annotations)
        self._records.update_container(record)

    async def remove_container(self, container_id: str) -> None:
        container = self._containers.get(container_id)
        if container is None:
            return
        await self.stop_container(container_id, 0)
        sandbox = self._require_sandbox(container.record.sandbox_id)
        with contextlib.suppress(RuntimeError_):
            await sandbox.shim.request("forget", cid=container_id)
        sandbox.containers.pop(container_id, None)
        self._containers.pop(container_id, None)
        self._records.remove_container(sandbox.record.id, container_id)

    async def list_containers(self, sandbox_id: str | None = None) -> list[ContainerStatus]:
        found = self._containers.values()
        return [c.describe() for c in found if sandbox_id in (None, c.record.sandbox_id)]

    async def container_status(self, container_id: str) -> ContainerStatus:
        return self._require_container(container_id).describe()

    async def writable_layer(self, container_id: str) -> DiskUsage:
        container = self._containers.get(container_id)
        if container is None or container.state != ContainerState.RUNNING or not self.isolated:
            return DiskUsage()
        if not self._host.isolation.layers_on_disk:
            return _memory_layer(container.describe().pid)
        paths = self._records.written_by(container.record.sandbox_id, container_id)
        return await asyncio.to_thread(_on_disk, paths)

    async def exec_sync(self, container_id: str, command: Sequence[str], timeout_s: float) -> ExecResult:
        """Run a command in a container and return its result. As in CRI, a `timeout_s` of 0 means no limit."""
        container = self._require_container(container_id)
        shim = self._require_sandbox(container.record.sandbox_id).shim
        output = ExecOutput()
        try:
            fds = (output.stdin, output.stdout, output.stderr)
            conversation = shim.converse("exec", fds, cid=container_id, argv=list(command), tty=False)
            output.handed_over()  # Our copies of the descriptors would keep the pipes open.
            with contextlib.closing(conversation):
                return await output.result(conversation, command, timeout_s)
        finally:
            output.handed_over()
            output.linger(self._lingering)

    async def exec(self, container_id: str, command: Sequence[str], streams: Streams) -> int:
        if self._node:
            await self._node.refresh()
        return await streaming.exec_(self._running(container_id), container_id, command, streams)

    async def attach(self, container_id: str, streams: Streams) -> None:
        config = self._require_container(container_id).record.config
        ends_with_input = not config.stdin_once or config.tty
        await streaming.attach(self._running(container_id), container_id, streams, ends_with_input)

    # images and events

    async def image_status(self, image: str, has_command: bool, handler: str = "") -> ImageStatus | None:
        await self._images.look(image)
        found = self._images.present(image, has_command)
        if found is None:
            return None
        if self.isolated or can_change_user():
            return found.status()
        return dataclasses.replace(found.status(), uid=os.geteuid(), username="", is_stand_in=False)

    async def pull_image(
        self, image: str, has_command: bool, request: PullRequest = NOBODY, handler: str = ""
    ) -> str:
        return (await self._images.pull(image, has_command, request)).reference

    async def list_images(self) -> list[HeldImage]:
        if not self._creating:
            self._images.keep_used([container.record for container in self._containers.values()])
        return await self._images.held()

    async def remove_image(self, image_id: str) -> int:
        return await self._images.remove(image_id)

    def events(self) -> AsyncIterator[RuntimeEvent]:
        return self._events.subscribe()

    # internals

    async def _change_limits(self, container_id: str, old: Resources, new: Resources) -> None:
        sandbox = self._require_sandbox(self._require_container(container_id).record.sandbox_id)
        plan = self._host.limiter.change(container_id, new, sandbox.record.config.uid)
        answer = await self._running(container_id).request("update", cid=container_id, cgroups=plan)
        is_unwatched = "watch" in plan and not answer.get("watched")  # an older shim cannot watch
        if is_unwatched and old.memory_limit_bytes != new.memory_limit_bytes:
            raise UpdateError("the memory limit of this pod changes only when the pod is created again")

    def _new_sandbox(self, record: SandboxRecord) -> Sandbox:
        def changed() -> None:
            self._events.publish(RuntimeEvent(record.id, record.config.uid))

        def ended(container: ContainerRecord) -> None:
            known = self._containers.get(container.id)
            if known and known.describe().reason == REASON_UNKNOWN:  # No shim has killed what is left of it.
                plan = self._host.limiter.plan(container.id, container.config.resources, record.config.uid)
                processes.kill_all(processes.cgroup_pids(plan["procs"]))
            self._records.remove_files(record.id, container.id)

        sandbox = Sandbox(record, self._records.sandbox_directory(record.id), changed, ended)
        self._sandboxes[record.id] = sandbox
        return sandbox

    async def _adopt_sandbox(self, record: SandboxRecord) -> None:
        sandbox = self._new_sandbox(record)
        for container in self._records.load_containers(record.id):
            status = self._records.load_status(container)
            self._containers[container.id] = sandbox.add(container, status)
            self._images.was_used(container.image_ref)
        try:
            await sandbox.connect()
            await self._show_network(record)
        except ShimGone, TimeoutError:
            sandbox.lost()

    def _running_mounts(self) -> list[tuple[int, Sequence[Mount]]]:
        running = (
            container for container in self._containers.values() if container.state == ContainerState.RUNNING
        )
        return [(container.describe().pid, container.record.config.mounts) for container in running]

    def _running(self, container_id: str) -> ShimClient:
        container = self._require_container(container_id)
        if container.state != ContainerState.RUNNING:
            raise NotRunning(f"container is in {container.state.upper()} state")
        return self._require_sandbox(container.record.sandbox_id).shim

    def _require_sandbox(self, sandbox_id: str) -> Sandbox:
        try:
            return self._sandboxes[sandbox_id]
        except KeyError:
            raise NotFound(f'an error occurred when try to find sandbox "{sandbox_id}": not found') from None

    def _require_container(self, container_id: str) -> Container:
        try:
            return self._containers[container_id]
        except KeyError:
            raise NotFound(
                f'an error occurred when try to find container "{container_id}": not found'
            ) from None


def _sandbox_status(sandbox: Sandbox) -> SandboxStatus:
    record = sandbox.record
    state = SandboxState.READY if sandbox.ready and not sandbox.is_retired else SandboxState.NOT_READY
    return SandboxStatus(record.id, record.config, state, record.created_at_ns, tuple(record.ips))


def _on_disk(paths: Sequence[Path]) -> DiskUsage:
    found = [disk_usage.tree(path) for path in paths]
    return DiskUsage(sum(size for size, _ in found), sum(inodes for _, inodes in found))


def _memory_layer(pid: int) -> DiskUsage:
    """Measure the writable layer that the container of process `pid` keeps in memory, by `statvfs` of its
    root."""
    try:
        found = os.statvfs(f"/proc/{pid}/root/")
    except OSError:
        return DiskUsage()
    return DiskUsage((found.f_blocks - found.f_bfree) * found.f_frsize, found.f_files - found.f_ffree)


def kill_all(root: Path, but: Collection[Path] = ()) -> None:
    """Kill every pod under a runtime's directory without its agent, as `balsa down` does, except the sandbox
    directories in `but`. Block until they are gone, at most STOP_TIMEOUT_S."""
    ending = []
    for directory in set((root / "sandboxes").glob("*")) - set(but):
        with contextlib.suppress(OSError):
            pid = Sandbox.shim_pid(directory)
            if pid:
                ending.append(linux.pidfd_open(pid))
                os.kill(pid, signal.SIGTERM)
    deadline = time.monotonic() + stretched(STOP_TIMEOUT_S)
    for handle in ending:
        linux.has_ended(handle, max(deadline - time.monotonic(), 0.0))
        os.close(handle)
    if not but:
        node_client.kill(root, stretched(STOP_TIMEOUT_S))
    limits.sweep(root)
