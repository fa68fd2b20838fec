"""`balsa node`: the node agent and the service proxy of one node, with flags in the style of kubelet's."""

from __future__ import annotations

import argparse
import asyncio
import os
import signal
import socket
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cache
from ipaddress import IPv4Address, IPv4Network, ip_network
from pathlib import Path
from typing import Any

from cryptography import x509

from certs import tls
from certs.errors import CertsError
from certs.kubeconfig import KubeConfig
from control_plane.api import feature_gates
from control_plane.api.quantity import ZERO, Quantity, QuantityError, parse
from control_plane.client.client import Client
from node.agent import dns, ended_logs, image_flags
from node.agent.agent import Agent, Options
from node.agent.eviction.manager import EvictionSettings
from node.agent.eviction.thresholds import DEFAULT_HARD, Threshold, parse_thresholds
from node.agent.node_object import RESERVABLE, Settings
from node.agent.plugins import mounts
from node.agent.volumes import local_path
from node.dns.names import CLUSTER_DOMAIN, usual_address
from node.dns.resolv_conf import HOST_FILE
from node.dns.upstream import HostServers, Server
from node.network import ipv6
from node.network.egress.outside import Outside
from node.network.egress.policy import Egress, Policy
from node.network.interface import Network
from node.network.loopback import LoopbackNetwork
from node.network.netns import NetnsNetwork
from node.offline import NO, is_offline
from node.proxy import host_ports
from node.runtime import leftovers
from node.runtime.interface import Runtime, RuntimeError_
from node.runtime.process.runtime import ProcessRuntime
from store.component import logs, process
from store.component.flags import Parser, parse_duration
from store.component.process import FatalError, Lifecycle

log = logs.get("node")

DESCRIPTION = "Run the pods and the service proxy of one node."
DEFAULT_PORT = 10250
QUICK_STOP_VARIABLE = "BALSA_QUICK_STOP"
NODE_PORT_LOCK = host_ports.LOCK


def main(argv: list[str]) -> int:
    return process.run("node", parser(), argv, _run)


@cache
def parser() -> Parser:
    flags = Parser("balsa node", DESCRIPTION)
    add = flags.add_argument
    add("--node-name", "--hostname-override", default=socket.gethostname(), help="name of the node")
    add("--kubeconfig", required=True, metavar="FILE", help="kubeconfig file for the API server")
    add(
        "--root-dir",
        required=True,
        metavar="DIR",
        help="directory of pods, volumes, logs and the runtime's state",
    )
    add("--port", type=int, default=DEFAULT_PORT, help="port of the kubelet API on 127.0.0.1")
    add(
        "--listen-fd",
        type=int,
        default=-1,
        help="file descriptor of a bound socket for the kubelet API, used instead of --port",
    )
    add("--tls-cert-file", required=True, metavar="FILE", help="certificate of the kubelet API")
    add("--tls-private-key-file", required=True, metavar="FILE", help="private key of that certificate")
    add(
        "--client-ca-file",
        required=True,
        metavar="FILE",
        help="CA of the client certificates that the kubelet API accepts",
    )
    flags.add_bool("--register-node", True, "create the Node object at the first start")
    add(
        "--node-labels",
        default="",
        metavar="K=V,...",
        help="labels that the Node object gets when it is created",
    )
    add(
        "--register-with-taints",
        default="",
        metavar="K=V:EFFECT,...",
        help="taints that the Node object gets when it is created",
    )
    add(
        "--provider-id",
        default="",
        metavar="ID",
        help="name of this machine in its cloud, which the Node object gets if it has none",
    )
    add("--max-pods", type=int, default=110, help="largest number of pods on the node")
    add(
        "--node-status-update-frequency",
        type=parse_duration,
        default="10s",
        help="time between two measurements of the node's status",
    )
    add(
        "--node-lease-duration-seconds",
        type=int,
        default=40,
        help="lifetime of the node's heartbeat Lease, which is renewed 4 times in this period",
    )
    _dns_flags(flags)
    add(
        "--ended-logs-max-age",
        type=parse_duration,
        default=ended_logs.KEEP_S,
        help="how long the logs of ended pods are kept",
    )
    flags.add_bool(
        "--seccomp-default",
        False,
        "give the profile RuntimeDefault to containers that ask for no seccomp profile",
    )
    flags.add_bool(
        "--quick-stop",
        os.environ.get(QUICK_STOP_VARIABLE, "").lower() not in NO,
        "end a container at once if its first process has no handler for the stop signal, instead of after its "
        f"grace period as in Kubernetes; off by default, unless ${QUICK_STOP_VARIABLE} is set",
    )
    add(
        "--allowed-unsafe-sysctls",
        default="",
        metavar="NAME,...",
        help="kernel settings that pods may have besides the safe ones, such as net.core.somaxconn or net.ipv4.*",
    )
    add("--pod-manifest-path", default="", metavar="DIR", help="directory with manifests of static pods")
    _resource_flags(flags)
    _network_flags(flags)
    feature_gates.add_flag(flags)
    return flags


def _dns_flags(flags: Parser) -> None:
    add = flags.add_argument
    add(
        "--cluster-dns",
        default="",
        metavar="IP,...",
        help="name servers for pods with dnsPolicy ClusterFirst; the default is the address of the Service "
        "kube-system/kube-dns, where the node answers itself",
    )
    add("--cluster-domain", default=CLUSTER_DOMAIN, help="DNS domain of the cluster")
    add(
        "--resolv-conf",
        default="" if is_offline() else HOST_FILE,
        metavar="FILE",
        help="file with the search domains for pods, and with the name servers that are asked for names outside "
        "the cluster; empty means none",
    )
    add(
        "--dns-upstream",
        default="",
        metavar="IP[:PORT],...",
        help="name servers that are asked for names outside the cluster, instead of those in --resolv-conf",
    )


def _resource_flags(flags: Parser) -> None:
    add = flags.add_argument
    add(
        "--kube-reserved",
        default="",
        metavar="R=N,...",
        help="resources reserved for the node's own processes",
    )
    add(
        "--system-reserved",
        default="",
        metavar="R=N,...",
        help="resources reserved for other processes of the machine",
    )
    add(
        "--eviction-hard",
        default=DEFAULT_HARD,
        metavar="S<N,...",
        help="evict pods at once when less than this is available",
    )
    add(
        "--eviction-soft",
        default="",
        metavar="S<N,...",
        help="evict pods when less than this is available for --eviction-soft-grace-period",
    )
    add(
        "--eviction-soft-grace-period",
        default="",
        metavar="S=D,...",
        help="time for which a soft threshold must be exceeded",
    )
    add(
        "--eviction-minimum-reclaim",
        default="",
        metavar="S=N,...",
        help="additional amount to free once pods are evicted",
    )
    add(
        "--eviction-max-pod-grace-period",
        type=int,
        default=0,
        metavar="S",
        help="longest time, in seconds, that a pod gets to stop at a soft eviction",
    )
    add(
        "--eviction-pressure-transition-period",
        type=parse_duration,
        default="5m0s",
        help="time for which a pressure condition stays after its cause has ended",
    )
    add(
        "--housekeeping-interval",
        type=parse_duration,
        default="10s",
        help="time between two measurements of memory, disk and processes",
    )


def _network_flags(flags: Parser) -> None:
    add = flags.add_argument
    add(
        "--network",
        choices=["netns", "loopback"],
        default="loopback",
        help="network of the pods: network namespaces, or the loopback interface",
    )
    add(
        "--network-directory",
        default="",
        metavar="DIR",
        help="state directory of the cluster's network, for --network=netns",
    )
    add(
        "--node-ip",
        default="",
        metavar="ADDRESS",
        help="address of the node inside the cluster's network; in a cluster with two IP families one of each, "
        "with a comma between them, and so the three ranges that follow",
    )
    add(
        "--external-ips",
        type=lambda text: tuple(str(IPv4Address(each)) for each in text.split(",")),
        default="127.0.0.1",
        metavar="IP,...",
        help="addresses of this machine that the node announces; NodePorts are served at them, and at 127.0.0.1",
    )
    add("--mtu", type=int, default=0, help="size of the largest packet that pods may send to other machines")
    add("--pod-cidr", default="", metavar="CIDR", help="address range of the pods on this node")
    add(
        "--cluster-cidr",
        default="10.244.0.0/16",
        metavar="CIDR",
        help="address range of all pods of the cluster",
    )
    add("--service-cidr", default="10.96.0.0/16", metavar="CIDR", help="address range of services")
    add(
        "--load-balancer-range",
        default="",
        metavar="CIDR",
        help="addresses of 127.0.0.0/8 that load balancers of this machine have, for pods to reach",
    )
    add(
        "--egress",
        type=lambda text: {"true": "on", "false": "off"}.get(text, text),  # what a YAML file makes of them
        choices=["on", "off", "all"],
        default="on",
        help="access of pods to what this machine reaches; all includes 169.254.0.0/16, where machines of a "
        "cloud get their credentials; without effect for --network=loopback",
    )
    add(
        "--container-runtime-endpoint",
        default="",
        metavar="URL",
        help="socket of a running CRI runtime that starts the containers, such as "
        "unix:///run/containerd/containerd.sock; used instead of --container-runtime",
    )
    add(
        "--container-runtime",
        choices=["process", "containerd"],
        default="process",
        help="what starts the containers: Balsa itself, or a containerd that the node starts, which needs root",
    )
    image_flags.add(flags)
    add(
        "--hide-path",
        action="append",
        default=[],
        metavar="PATH",
        help="path that pods must not see; can be repeated",
    )
    add(
        "--node-port-lock",
        default="",
        metavar="FILE",
        help="lock file of the one node that serves NodePorts on 127.0.0.1",
    )
    add(
        "--proxy-mode",
        choices=["userspace", "nftables", "none"],
        default="nftables",
        help="what routes connections to services: this process, or nftables in the node's network namespace",
    )


async def _run(args: argparse.Namespace, lifecycle: Lifecycle) -> None:
    root = Path(args.root_dir).resolve()
    root.mkdir(parents=True, exist_ok=True)
    try:
        config = KubeConfig.load(args.kubeconfig)
        context = tls.server_context(
            args.tls_cert_file, args.tls_private_key_file, args.client_ca_file, require_client_cert=False
        )
        authorities = x509.load_pem_x509_certificates(Path(args.client_ca_file).read_bytes())
    except (CertsError, OSError, ValueError) as error:
        raise FatalError(str(error)) from error
    network = _network(args, root)
    runtime = await _runtime(args, root, network)
    client = Client(config, "kubelet")
    options = replace(_options(args, root, network, runtime), client_authorities=authorities)
    agent = Agent(options, client, runtime, network)
    reloader = asyncio.create_task(_reload(context, args))
    node_stops = _listen_for_shutdown(lifecycle)
    try:
        starting = asyncio.create_task(agent.start(_listening(args), context))
        await lifecycle.until_stopped(starting)
        await _ended(starting)
        await lifecycle.until_stopped(*agent.tasks)
    finally:
        reloader.cancel()
        await agent.stop(with_containers=node_stops.is_set())
        await client.close()


def _listen_for_shutdown(lifecycle: Lifecycle) -> asyncio.Event:
    """SIGTERM stops the agent alone; SIGUSR1 says that the whole node stops, with its containers."""
    signalled = asyncio.Event()

    def shut_down() -> None:
        signalled.set()
        lifecycle.stopping.set()

    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, shut_down)
    return signalled


async def _ended(starting: asyncio.Task[None]) -> None:
    """Where it was interrupted; what it began is stopped only when it begins no more."""
    starting.cancel()
    await asyncio.gather(starting, return_exceptions=True)


async def _reload(context: Any, args: argparse.Namespace) -> None:
    await tls.Reloader(context, args.tls_cert_file, args.tls_private_key_file).run()


def _listening(args: argparse.Namespace) -> socket.socket:
    if args.listen_fd >= 0:
        return socket.socket(fileno=args.listen_fd)
    sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        sock.bind(("127.0.0.1", args.port))
    except OSError as error:
        sock.close()
        raise FatalError(f"cannot listen on 127.0.0.1:{args.port}: {error.strerror}") from error
    return sock


def _options(args: argparse.Namespace, root: Path, network: Network, runtime: Runtime) -> Options:
    thresholds = _thresholds(args)
    settings = Settings(
        name=args.node_name,
        reserved=_reserved(args),
        thresholds=thresholds,
        node_ip=network.node_ip,
        pod_cidr=ipv6.split(args.pod_cidr)[0],
        second_ip=str(network.second.node.ip) if network.second else "",
        second_pod_cidr=str(network.second.pods) if network.second else "",
        port=args.port,
        has_own_network=network.name == "netns",
        external_ips=args.external_ips,
        max_pods=args.max_pods,
        labels=dict(_pairs(args.node_labels)),
        taints=_taints(args.register_with_taints),
        provider_id=args.provider_id,
        runtime_version=f"{runtime.name}://{runtime.version}",
        handlers=getattr(runtime, "handlers", ()),
        lease_duration_s=args.node_lease_duration_seconds,
        annotations={local_path.ROOT_ANNOTATION: str(root / local_path.DIRECTORY)},
    )
    return Options(
        settings=settings,
        root=root,
        update_interval_s=args.node_status_update_frequency,
        register=args.register_node,
        keep_logs_s=args.ended_logs_max_age,
        seccomp_default=args.seccomp_default,
        unsafe_sysctls=[each for each in args.allowed_unsafe_sysctls.split(",") if each],
        dns=_dns(args),
        name_servers=_name_servers(args),
        service_cidr=args.service_cidr,
        cluster_cidr=args.cluster_cidr,
        eviction=EvictionSettings(
            thresholds,
            args.eviction_pressure_transition_period,
            float(args.eviction_max_pod_grace_period),
            args.housekeeping_interval,
        ),
        images=Path(args.image_store) if args.image_store else None,
        collection=image_flags.collection(args),
        manifests=Path(args.pod_manifest_path) if args.pod_manifest_path else None,
        proxy_mode=args.proxy_mode,
        node_port_lock=Path(args.node_port_lock) if args.node_port_lock else root.parent / NODE_PORT_LOCK,
    )


def _thresholds(args: argparse.Namespace) -> tuple[Threshold, ...]:
    try:
        return parse_thresholds(
            args.eviction_hard,
            args.eviction_soft,
            args.eviction_soft_grace_period,
            args.eviction_minimum_reclaim,
        )
    except (ValueError, argparse.ArgumentTypeError) as error:
        raise FatalError(f"--eviction-…: {error}") from error


def _reserved(args: argparse.Namespace) -> dict[str, Quantity]:
    total: dict[str, Quantity] = {}
    for flag in ("kube_reserved", "system_reserved"):
        for name, text in _pairs(getattr(args, flag)):
            where = f"--{flag.replace('_', '-')}: {name}={text}"
            if name not in RESERVABLE:
                raise FatalError(f"{where}: only {', '.join(RESERVABLE)} can be reserved")
            try:
                amount = parse(text)
            except QuantityError as error:
                raise FatalError(f"{where}: {error}") from error
            if amount < ZERO:
                raise FatalError(f"{where}: it must not be negative")
            total[name] = total.get(name, ZERO) + amount
    return total


def _pairs(text: str) -> list[tuple[str, str]]:
    pieces = (each.partition("=") for each in text.split(",") if each)
    return [(key, value) for key, _, value in pieces]


def _dns(args: argparse.Namespace) -> dns.DnsSettings:
    return dns.DnsSettings(
        servers=[each for each in args.cluster_dns.split(",") if each],
        domain=args.cluster_domain,
        host_file=Path(args.resolv_conf) if args.resolv_conf else None,
    )


def _name_servers(args: argparse.Namespace) -> Callable[[], Sequence[Server]]:
    """Where nothing leads out, those of the machine are not asked either: a DNS query is egress, too."""
    try:
        given = [Server.parse(each) for each in args.dns_upstream.split(",") if each]
    except ValueError as error:
        raise FatalError(f"--dns-upstream: {error}") from error
    if given or is_offline() or args.egress == "off" or not args.resolv_conf:
        return lambda: given
    return HostServers(Path(args.resolv_conf), time.monotonic)


def _taints(text: str) -> list[dict[str, str]]:
    found = []
    for each in (piece for piece in text.split(",") if piece):
        left, _, effect = each.rpartition(":")
        key, _, value = left.partition("=")
        if not key or effect not in ("NoSchedule", "PreferNoSchedule", "NoExecute"):
            raise FatalError(f"--register-with-taints: {each!r} is not KEY=VALUE:EFFECT")
        found.append({"key": key, "effect": effect, **({"value": value} if value else {})})
    return found


def _check_pod_cidr(text: str) -> None:
    if not text:
        raise FatalError(
            "--pod-cidr is missing: the range of addresses for the pods of this node, such as 10.244.1.0/24, which "
            "no other node has"
        )
    try:
        IPv4Network(ipv6.split(text)[0])
    except ValueError as error:
        raise FatalError(f"--pod-cidr: {error}") from error


def _network(args: argparse.Namespace, root: Path) -> Network:
    """Loads only the one that is used."""
    _check_pod_cidr(args.pod_cidr)
    if args.network == "netns":
        if not args.network_directory or not args.node_ip:
            raise FatalError(
                "--network=netns needs --network-directory and --node-ip: it is for the nodes of a cluster that "
                "`balsa up` has started"
            )

        try:
            ranges = (args.cluster_cidr, args.service_cidr)
            cluster = [ip_network(part, strict=False) for each in ranges for part in ipv6.split(each) if part]
            second = ipv6.second_family(args.node_ip, args.pod_cidr, ranges)
        except ValueError as error:
            raise FatalError(f"--node-ip, --pod-cidr, --cluster-cidr, --service-cidr: {error}") from error
        try:
            balancers = IPv4Network(args.load_balancer_range) if args.load_balancer_range else None
        except ValueError as error:
            raise FatalError(f"--load-balancer-range: {error}") from error
        outside = Outside(Policy(Egress(args.egress), cluster, offline=is_offline()))
        return NetnsNetwork(
            Path(args.network_directory), args.node_name, ipv6.split(args.node_ip)[0],
            ipv6.split(args.pod_cidr)[0], outside, balancers, second, args.mtu,
        )  # fmt: skip

    node_ip, pod_cidr = (ipv6.split(each)[0] for each in (args.node_ip, args.pod_cidr))
    return LoopbackNetwork(root / "network", args.node_name, node_ip, pod_cidr)


async def _runtime(args: argparse.Namespace, root: Path, network: Network) -> Runtime:
    """Loads only the one that is used. Pods of another that the node had before end here."""
    hidden = [root, Path(args.kubeconfig).parent, Path(args.tls_private_key_file).parent]
    hidden += [Path(each) for each in args.hide_path]
    mounts.separate()  # before there are threads, and before the processes that make pods
    if args.container_runtime_endpoint or args.container_runtime == "containerd":
        return await _cri_runtime(args, root, network, hidden)
    leftovers.end_containerd(root)

    return ProcessRuntime(
        root / leftovers.BUILT_IN, network, hidden, image_flags.images(args, root), args.quick_stop
    )


def _built_in(args: argparse.Namespace, root: Path, network: Network, hidden: Sequence[Path]) -> Runtime:
    """For the pods that want it, beside another one."""
    from node.runtime.beside import PartOfNetwork

    none: Any = PartOfNetwork(network, lambda _: True)
    return ProcessRuntime(
        root / leftovers.BUILT_IN, none, hidden, image_flags.images(args, root), args.quick_stop
    )


async def _cri_runtime(
    args: argparse.Namespace, root: Path, network: Network, hidden: Sequence[Path]
) -> Runtime:
    from node.runtime import beside
    from node.runtime.cri import choice

    has_pods = leftovers.end_processes(root, but=beside.HANDLER)
    endpoint, pods = args.container_runtime_endpoint, root / leftovers.BUILT_IN / "sandboxes"
    own: Any = beside.PartOfNetwork(network, lambda sandbox: (pods / sandbox).exists())
    try:
        if endpoint:
            leftovers.end_containerd(root)
            usual = await choice.at(endpoint, root, own, hidden)
        else:
            sources = image_flags.store(args), image_flags.engines(args)
            name_server = usual_address(args.service_cidr)
            usual = choice.own_containerd(root, own, name_server, hidden, *sources, args.node_name)
        return beside.WithBuiltIn(usual, lambda: _built_in(args, root, network, hidden), has_pods)
    except RuntimeError_ as error:
        flag = "--container-runtime-endpoint" if endpoint else "--container-runtime=containerd"
        raise FatalError(f"{flag}: {error}") from error
