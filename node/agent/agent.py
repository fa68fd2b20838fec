"""The node agent: puts the parts together, and starts and stops them in order.

Start: the informers and the node's side (network, then runtime) at the same time; then the node is registered,
already Ready; then pods are admitted. Stop: all parts shut down, and pods go on running.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from ipaddress import ip_network
from pathlib import Path
from typing import Any

from cryptography import x509

from control_plane.api import meta
from control_plane.api.errors import StatusError, is_forbidden
from control_plane.client import gvr
from control_plane.client.client import Client
from control_plane.client.errors import ConnectionFailed
from control_plane.client.events import EventRecorder
from control_plane.client.gvr import GVR
from control_plane.client.informer import InformerFactory
from node.agent import configz, ended_logs, image_pulls, machine, metrics
from node.agent.access import Access
from node.agent.confinement import SeccompProfiles
from node.agent.dns import DnsSettings
from node.agent.downward import NodeFacts
from node.agent.eviction.manager import EvictionManager, EvictionSettings
from node.agent.eviction.ranking import check_admission
from node.agent.handlers import Handlers
from node.agent.image_keeper import CollectionPolicy, ImageKeeper
from node.agent.manager import PodManager
from node.agent.node_object import Disk, Health, Machine, Settings
from node.agent.node_status import NodeStatus
from node.agent.objects import ObjectCache
from node.agent.parts import Parts
from node.agent.plugins.hub import Plugins
from node.agent.plugins.places import Places
from node.agent.pod_certificates import PodCertificates
from node.agent.pod_spec import Obj, is_terminal, uid
from node.agent.server import KubeletServer
from node.agent.static_pods import StaticPods
from node.agent.status_manager import StatusManager
from node.agent.tokens import TokenCache
from node.agent.view import Host
from node.agent.volumes import csi, local_path
from node.agent.volumes.csi_growth import Growth
from node.agent.volumes.host_mounts import HostMount
from node.agent.volumes.interface import Services, kept_by_nobody
from node.agent.volumes.local_path import LocalVolumes
from node.agent.volumes.manager import VolumeManager
from node.agent.volumes.refresher import Refresher
from node.dns.names import usual_address
from node.dns.node_dns import DnsOptions, NodeDns
from node.dns.upstream import Server
from node.network import ipv6
from node.network.held_sockets import HeldSockets
from node.network.interface import Network
from node.network.policy.gate import PolicyGate
from node.network.policy.surroundings import Surroundings
from node.network.port_mappings import PortMapping
from node.proxy import nftables
from node.proxy.published import PublishedPorts
from node.proxy.service_proxy import ServiceProxy
from node.runtime.interface import Runtime
from store.component import logs

log = logs.get("node")


@dataclass(frozen=True, slots=True)
class Options:
    settings: Settings
    root: Path
    update_interval_s: float = 10.0
    register: bool = True
    keep_logs_s: float = ended_logs.KEEP_S
    seccomp_default: bool = False  # pods that ask for no profile get RuntimeDefault
    unsafe_sysctls: Sequence[str] = ()  # unsafe sysctls that pods may set on this node
    dns: DnsSettings = field(default_factory=DnsSettings)
    name_servers: Callable[[], Sequence[Server]] = tuple  # returns the upstream DNS servers
    service_cidr: str = "10.96.0.0/16"
    cluster_cidr: str = "10.244.0.0/16"
    proxy_mode: str = "nftables"  # "none": there is no service proxy
    manifests: Path | None = None  # the directory of static pods
    eviction: EvictionSettings = field(default_factory=EvictionSettings)
    images: Path | None = None  # where the runtime keeps its images
    collection: CollectionPolicy = field(default_factory=CollectionPolicy)  # when unused images are removed
    client_authorities: Sequence[x509.Certificate] = ()  # the CAs of the kubelet API's clients
    node_port_lock: Path | None = None  # whose holder serves NodePorts on the host; None: nobody does
    host_mounts: Sequence[HostMount] = ()
    published_ports: Sequence[PortMapping] = ()
    # The ingress ports that stand in for the node's 80 and 443.
    ingress_ports: Mapping[int, int] = field(default_factory=dict)


class Agent:
    def __init__(self, options: Options, client: Client, runtime: Runtime, network: Network) -> None:
        name = options.settings.name
        self._options = options
        self._client = client
        self._runtime = runtime
        self._network = network
        self._ready = False
        self._tasks: list[asyncio.Task[None]] = []
        self._informers = InformerFactory(client)
        self._pods = self._informers.informer(gvr.PODS, field_selector=f"spec.nodeName={name}")
        self._services = self._informers.informer(gvr.SERVICES)
        self._nodes = self._informers.informer(gvr.NODES, field_selector=f"metadata.name={name}")
        self._events = EventRecorder(client.named("kubelet", "kubelet"), "kubelet", name)
        self._status = StatusManager(client, lambda pod: self._manager.object_of(pod))
        self._tokens = TokenCache(client, client.clock)
        self._certificates = PodCertificates(client, client.clock, options.settings.name)
        self._objects = ObjectCache(client, self._object_changed)
        self._keeper = ImageKeeper(
            runtime, client.clock, options.collection, self._image_disk, self._warn_node, self._images_changed
        )
        places = Places(options.root)
        self._plugins = Plugins(places, client, name, self._driver_came, self._devices_changed, self._live)
        self._are_pods_known = False
        self._measured = self._measure()
        self._held = HeldSockets.of_supervisor()
        self._dns = self._make_dns()
        self._policies = self._make_policies()
        services = self._volume_services()
        self._volumes = VolumeManager(options.root, services)
        self._growth = Growth(client, services, self._volume_grew)
        self._parts = self._make_parts()
        self._manager = PodManager(self._parts, self._node, options.root / "pods")
        self._refresher = Refresher(self._volumes, self._manager.pods, client.clock)
        self._node_status = NodeStatus(
            client, options.settings, self._measure, self._health, self._events, options.update_interval_s
        )
        self._nodes.add_handler(self._node_status.seen, self._node_changed)
        self._eviction = EvictionManager(
            options.eviction, self._parts, self._measure, self._manager.workers, options.root / "pods",
            self._node_status.warn, self._node_status.changed,
        )  # fmt: skip
        self._manager.check = lambda pod: check_admission(pod, self._eviction.conditions)
        self._local_volumes = LocalVolumes(
            options.root / local_path.DIRECTORY, self._local_volume, self._held_volumes, self._report_held,
            client.clock, self._node_created_s,
        )  # fmt: skip
        self._proxy = self._make_proxy()
        self._static = self._make_static()
        access = Access(name, options.client_authorities, client.create, client.clock)
        self._server = KubeletServer(
            name, self._parts, self._manager, network, client.clock, self._unhealthy, access,
            self._dns.metrics if self._dns else tuple, self._configuration,
        )  # fmt: skip

    async def start(self, sock: socket.socket, context: ssl.SSLContext) -> None:
        """Start the parts of the agent, and return when the node is registered and its pods have workers."""
        await self._informers.start()
        await self._server.start(sock, context)
        await self._network.start()
        await self._serve_inside(context, sock.getsockname()[:2])
        self._policies.start()
        await self._runtime.start()
        self._ready = True
        if self._proxy is not None:
            await self._proxy.start()
        else:
            await nftables.clean_up(self._network)
        await self._manager.start()
        self._eviction.look()
        if self._options.register:
            await self._node_status.register()
            self._node_status.warn("LimitedNetwork", await self._limits())
            if self._proxy is not None:
                self._node_status.warn("LimitedServiceProxy", self._proxy.limits)
        await self._plugins.start()
        self._publish_ports()
        self._spawn(self._plugins.run())
        self._spawn(self._node_status.run())
        self._spawn(self._refresher.run())
        self._spawn(self._local_volumes.run())
        self._spawn(self._growth.run())
        self._spawn(self._eviction.run())
        self._spawn(self._keeper.run())
        self._spawn(image_pulls.follow(self._runtime, self._client.clock, self._manager.workers))
        await asyncio.gather(
            self._services.wait_synced(), self._nodes.wait_synced(), self._pods.wait_synced(),
            self._policies.wait_synced(),
        )  # fmt: skip
        self._pods.add_handler(self._manager.added, self._updated, self._manager.deleted)
        if self._static is not None:
            self._static.look()
            self._spawn(self._static.run())
        self._manager.synced()
        self._are_pods_known = True
        await self._driver_came()
        log.info("node agent ready", node=self._options.settings.name, pods=len(self._pods))

    def _publish_ports(self) -> None:
        if wanted := self._options.published_ports:
            warn = partial(self._node_status.warn, "PortNotPublished")
            self._spawn(
                PublishedPorts(self._network, self._held, self._options.ingress_ports, warn).run(wanted)
            )

    async def _limits(self) -> str:
        """Describe what the node's network lacks. A kube-apiserver refuses endpoints on the loopback interface."""
        limits: str = getattr(self._network, "limits", "")
        if self._network.name != "loopback":
            return limits
        try:
            answer = await self._client.request("GET", "/version")
        except (StatusError, ConnectionFailed):
            return limits
        if b"+balsa" in answer.body:
            return limits
        return f"{limits}; this API server refuses the addresses of these pods as endpoints of services"

    async def _serve_inside(self, context: ssl.SSLContext, served: tuple[str, int]) -> None:
        """Serve the kubelet API at the node's own addresses. Not at 0.0.0.0, which has those of services too."""
        settings = self._options.settings
        places = {(settings.node_ip, settings.port)}
        if settings.has_own_network:
            places |= {(each, settings.announced_port) for each in (*settings.node_ips, "127.0.0.1")}
        else:
            places.discard(served)
        for address, port in sorted(places):
            try:
                listener = await self._network.listen(address, port, socket.SOCK_STREAM)
            except OSError as error:
                log.warning("cannot serve the kubelet API", address=address, port=port, reason=str(error))
            else:
                await self._server.serve_on(listener, context)

    async def stop(self, with_containers: bool = False) -> None:
        """Stop the agent. Containers keep running, unless the whole node stops (`with_containers`). Pending pod
        statuses get a moment to be written.
        """
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        if with_containers:
            await self._stop_containers()
        if self._proxy is not None:
            await self._proxy.stop()
        await self._manager.close()
        await self._policies.close()
        await self._plugins.close()
        await self._status.close()
        await self._objects.close()
        await self._informers.stop()
        await self._server.stop()
        await self._events.close()
        await self._runtime.close()
        await self._network.close()

    async def _stop_containers(self) -> None:
        """Stop all containers while Services and DNS still work, and while nothing starts them again."""
        from node.agent import node_shutdown  # needed once at most

        await self._informers.stop()
        pods = self._manager.pods()
        await self._manager.close()
        await node_shutdown.stop_containers(self._parts, pods)

    @property
    def tasks(self) -> list[asyncio.Task[None]]:
        """Return the background tasks that must not end while the agent runs."""
        return self._tasks

    # ---- parts

    def _make_parts(self) -> Parts:
        return Parts(
            runtime=metrics.measured(self._runtime),
            volumes=self._volumes,
            objects=self._objects,
            status=self._status,
            events=self._events,
            prober=Handlers(metrics.measured(self._runtime), self._network),
            clock=self._client.clock,
            host=self._host(),
            log_root=self._options.root / "logs" / "pods",
            keep_logs_s=self._options.keep_logs_s,
            seccomp=SeccompProfiles(self._options.root / "seccomp", self._options.seccomp_default),
            unsafe_sysctls=self._options.unsafe_sysctls,
            services=self._services.list,
            build_walls=self._policies.pod_starts,
            runtime_class=lambda name: self._get(gvr.RUNTIME_CLASSES, name),
            node=self._facts,
            forget_tokens=self._forget_credentials,
            dns=self._dns_settings,
            memory_bytes=self._measured.memory_bytes,
            devices=self._plugins,
            says_pod_ip=self._network.name == "loopback",
        )

    def _forget_credentials(self, pod_uid: str) -> None:
        self._tokens.forget(pod_uid)
        self._certificates.forget(pod_uid)

    def _volume_services(self) -> Services:
        return Services(
            read=self._objects.get,
            token=self._tokens.get,
            certificate=self._certificates.get,
            claim=lambda namespace, name: self._get(gvr.PERSISTENT_VOLUME_CLAIMS, name, namespace),
            persistent_volume=lambda name: self._get(gvr.PERSISTENT_VOLUMES, name),
            node=self._facts,
            host_ips=lambda: self._options.settings.node_ips,
            local_volumes=self._options.root / local_path.DIRECTORY,
            local_directory=lambda volume: self._local_volumes.directory(volume),
            find=self._get,
            all_of=self._all_of,
            now_s=self._client.clock.wall,
            places=self._plugins.places,
            storage=self._plugins.storage,
            attached=self._attached,
            volumes_changed=lambda: self._node_status.changed(),
            # Only a runtime with its own mount namespace has this.
            let_go=getattr(self._runtime, "let_go", kept_by_nobody),
            netns_path=lambda: self._network.host_netns_path,
            host_mounts=self._options.host_mounts,
        )

    async def _local_volume(self, name: str) -> Obj | None:
        """Fetch a PersistentVolume. One that the node is forbidden to read is not its own, and counts as gone."""
        try:
            return await self._get(gvr.PERSISTENT_VOLUMES, name)
        except StatusError as error:
            if is_forbidden(error):
                return None
            raise

    def _held_volumes(self) -> str | None:
        node = self._nodes.get("", self._options.settings.name)
        if node is None:
            return None
        return (node["metadata"].get("annotations") or {}).get(local_path.HELD_ANNOTATION) or ""

    def _node_created_s(self) -> float | None:
        node = self._nodes.get("", self._options.settings.name)
        return meta.parse_time(node["metadata"].get("creationTimestamp")) if node else None

    async def _report_held(self, names: str) -> None:
        patch = {"metadata": {"annotations": {local_path.HELD_ANNOTATION: names or None}}}
        await self._client.patch(gvr.NODES, self._options.settings.name, patch)

    def _make_proxy(self) -> ServiceProxy | None:
        options = self._options
        if options.proxy_mode == "none":
            return None
        return ServiceProxy(
            self._informers, self._network, options.settings.name, options.service_cidr,
            options.node_port_lock, zone=self._zone, stand_in=self._dns, policies=self._policies,
            mode=options.proxy_mode, cluster_cidr=options.cluster_cidr, events=self._events,
            external_ips=options.settings.external_ips, held=self._held,
        )  # fmt: skip

    def _make_dns(self) -> NodeDns | None:
        """Create the node's DNS server, or return None unless the node has the netns network and a
        service proxy.
        """
        options = self._options
        if options.proxy_mode == "none" or self._network.name != "netns":
            return None
        wanted = DnsOptions(
            options.service_cidr, options.dns.domain, options.name_servers,
            host_address=lambda: self._network.host_address,
        )  # fmt: skip
        return NodeDns(self._informers, self._network, self._client.clock, wanted, self._held)

    def _make_policies(self) -> PolicyGate:
        options, usual = self._options, usual_address(self._options.service_cidr)
        surroundings = Surroundings(
            [ip_network(each, strict=False) for each in ipv6.split(options.service_cidr) if each],
            lambda: {usual, self._dns.address} if self._dns is not None else (),
            options.root / "network-policies",
            self._policy_without_effect,
        )
        return PolicyGate(self._informers, self._network, surroundings)

    def _policy_without_effect(self, policy: Obj, why: str) -> None:
        about = {**policy, "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"}
        where = f"has no effect on {self._options.settings.name}"
        self._events.event(about, "Warning", "PolicyWithoutEffect", f"{where}: {why}")

    def _dns_settings(self) -> DnsSettings:
        given = self._options.dns
        if self._dns is None:
            return given
        own = [self._dns.address] if self._dns.address else []
        return replace(given, servers=given.servers or own, host_server=self._dns.host_server)

    def _configuration(self) -> Obj:
        options = self._options
        return configz.document(
            options.settings, self._dns_settings(), options.update_interval_s, options.seccomp_default,
            options.unsafe_sysctls, options.manifests,
        )  # fmt: skip

    def _make_static(self) -> StaticPods | None:
        directory = self._options.manifests
        if directory is None:
            return None
        return StaticPods(directory, self._options.settings.name, self._client, self._manager, self._node)

    def _zone(self) -> str:
        labels: dict[str, str] = self._node()["metadata"].get("labels") or {}
        return labels.get("topology.kubernetes.io/zone", "")

    async def _get(self, kind: GVR, name: str, namespace: str = "") -> Obj | None:
        return await self._client.find(kind, name, namespace)

    async def _all_of(self, kind: GVR) -> list[Obj]:
        return (await self._client.list(kind)).items

    def _host(self) -> Host:
        settings = self._options.settings
        return Host(settings.name, settings.node_ips, self._runtime.name)

    def _node(self) -> Obj:
        """Return the node as the API has it, else as it was registered."""
        return self._nodes.get("", self._options.settings.name) or self._node_status.node or self._bare_node()

    def _bare_node(self) -> Obj:
        return {"metadata": {"name": self._options.settings.name, "labels": {}}, "spec": {}, "status": {}}

    def _facts(self) -> NodeFacts:
        allocatable: dict[str, Any] = (self._node().get("status") or {}).get("allocatable") or {}
        return NodeFacts(
            self._options.settings.name, allocatable, self._node()["metadata"].get("labels") or {}
        )

    # ---- health

    def _health(self) -> Health:
        isolated = getattr(self._runtime, "isolated", True)
        why = "" if isolated else str(getattr(self._runtime, "isolation", lambda: "")())
        problem = getattr(self._runtime, "problem", "")  # only an external runtime has this
        not_ready = f"container runtime is down: {problem}" if problem else ""
        if not self._ready:
            not_ready = "container runtime is starting"
        return Health(not_ready, why, self._eviction.conditions)

    def _measure(self) -> Machine:
        return replace(
            machine.measure(self._options.root, self._options.images),
            images=self._keeper.images,
            devices=self._plugins.devices.counts(),
            volumes_in_use=csi.in_use(self._plugins.places.pods),
        )

    def _image_disk(self) -> Disk:
        measured = self._measure()
        return measured.image_disk or measured.disk

    def _warn_node(self, reason: str, message: str) -> None:
        self._node_status.warn(reason, message)

    def _images_changed(self) -> None:
        self._node_status.changed()

    def _unhealthy(self, check: str) -> str | None:
        if check == "started" and not self._are_pods_known:
            return "it has not taken its pods yet"
        ended = [each.get_name() for each in self._tasks if each.done()]
        return f"ended: {', '.join(ended)}" if ended else None

    # ---- what changes

    def _object_changed(self, pod_uid: str) -> None:
        self._refresher.mark(pod_uid)
        self._manager.objects_changed(pod_uid)

    def _node_changed(self, old: Obj, new: Obj) -> None:
        self._node_status.seen(new)
        if _attached(old) != _attached(new):
            for worker in self._manager.workers():
                worker.volumes_changed()

    def _attached(self) -> set[str]:
        return _attached(self._node())

    def _devices_changed(self) -> None:
        self._node_status.changed()
        for worker in self._manager.workers():
            worker.wake()

    async def _driver_came(self) -> None:
        """Release the volumes and claims of pods that are gone, after a driver has registered. Do nothing until the
        node's pods are known.
        """
        if self._are_pods_known:
            known = {uid(pod) for pod in self._manager.pods()}
            await self._volumes.tear_down_orphans(known)
            await self._plugins.release_orphans(known)

    def _live(self) -> set[str]:
        workers = self._manager.workers()
        return {each.uid for each in workers if not each.is_released and not is_terminal(each.pod)}

    def _volume_grew(self, pod_uid: str, is_done: bool, message: str) -> None:
        pod = self._manager.pod(pod_uid)
        if pod is not None and is_done:
            self._parts.tell(pod, "FileSystemResizeSuccessful", message)
        elif pod is not None:
            self._parts.warn(pod, "FileSystemResizeFailed", message)

    def _updated(self, old: Obj, new: Obj) -> None:
        self._manager.updated(old, new)
        self._refresher.pod_updated(old, new)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        self._tasks.append(asyncio.create_task(work))


def _attached(node: Obj) -> set[str]:
    """Return the names of the volumes that drivers have attached to the node."""
    return {each["name"] for each in (node.get("status") or {}).get("volumesAttached") or ()}
