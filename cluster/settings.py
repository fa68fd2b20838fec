"""The settings of `balsa up`, each declared once in `SETTINGS`. Pure.

A declaration gives the setting its flag and help text, its place in the stored specification, `--reset`, the line
that reports a change, and the change itself: the supervisor restarts every process whose flags differ afterwards.
Its class says where the value is kept:

    ComponentFlag  as a flag of some components; this is the kind for a new setting
    Field          as a field of `ClusterSpec`, for what the launcher itself has to know
    Processes      as the number of a component's processes; each component declares its own
    ApiPort        among the ports
    RegistryPort   among the ports, and as the number of registries
"""

from __future__ import annotations

import os
import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from ipaddress import IPv4Address, IPv4Network, ip_address
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from cluster.cluster_spec import Bounds, ClusterSpec, IpFamily, NetworkMode, numbered
from cluster.components import COMPONENTS, machine_agent, registry
from cluster.components.component import Count
from cluster.home import HOME_VARIABLE
from control_plane.api import feature_gates
from control_plane.apiserver.storage import prefix
from control_plane.cloud.local.instances import ZONES
from node.agent.volumes import host_mounts
from node.images.interface import PullMode
from node.network import port_mappings
from node.network.egress.policy import Egress
from node.network.port_mappings import PortMapping

MAX_PORT = 65535
USUAL_API_PORT = 6443
MAX_NAME_LENGTH = 253
_DNS_NAME = r"(\*\.)?([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?"
MTUS = range(576, 65_486)
ON, OFF = "on", "off"
RESERVED_RANGES = ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "172.30.0.0/24", "224.0.0.0/3")


class Group(StrEnum):
    """The headings of `balsa up --help`, in their order."""

    NODES = "nodes"
    CONTROL_PLANE = "control plane"
    NETWORKING = "networking"
    CONTAINERS = "container runtime and images"
    MACHINES = "several machines"
    ETCD = "external etcd"


@dataclass(frozen=True, kw_only=True)
class Setting(ABC):
    """`name` is its flag without the leading dashes. `default` is as the help text shows it.

    `unavailable(value)` says why this machine cannot have a value, and `refusal(old, new)` why an existing cluster
    cannot make a change; both return "" when there is no reason. `bare` is the value of the flag without one.
    """

    name: str
    help: str
    default: str
    choices: Iterable[str] = ()
    metavar: str = "VALUE"
    bare: str = ""
    unavailable: Callable[[Any], str] = lambda _: ""
    refusal: Callable[[Any, Any], str] = lambda _old, _new: ""
    group: Group = Group.CONTROL_PLANE

    @property
    def key(self) -> str:
        return self.name.replace("-", "_")

    @property
    def is_list(self) -> bool:
        """Whether it takes several values, with commas between them."""
        return self.metavar.endswith(",...")

    def parse(self, text: str) -> Any:
        """Convert what was typed. Raises ValueError."""
        if self.choices and text not in (known := [str(each) for each in self.choices]):
            raise ValueError(f"invalid choice: {text!r} (choose from {', '.join(known)})")
        return text

    @abstractmethod
    def get(self, spec: ClusterSpec) -> Any:
        """Return the value that a cluster has."""

    @abstractmethod
    def put(self, spec: ClusterSpec, value: Any) -> ClusterSpec:
        """Return the specification with this value; None stands for the default."""


@dataclass(frozen=True, kw_only=True)
class ComponentFlag(Setting):
    components: tuple[str, ...]
    flag: str = ""  # where the components call it otherwise

    def get(self, spec: ClusterSpec) -> str:
        given = (each.partition("=") for each in reversed(spec.flags.get(self.components[0], [])))
        return next((value for name, _, value in given if name == self._flag()), self.default)

    def put(self, spec: ClusterSpec, value: str | None) -> ClusterSpec:
        for component in self.components:
            spec = spec.without_flags(component, [self._flag()])
            if value is not None:
                spec = spec.with_flags(component, [f"{self._flag()}={value}"])
        return spec

    def _flag(self) -> str:
        return self.flag or f"--{self.name}"


@dataclass(frozen=True, kw_only=True)
class FeatureGates(ComponentFlag):
    def parse(self, text: str) -> str:
        feature_gates.parse(text)
        return text


@dataclass(frozen=True, kw_only=True)
class Ports(ComponentFlag):
    def parse(self, text: str) -> str:
        port_mappings.parse(text)
        return text

    def of(self, spec: ClusterSpec) -> list[PortMapping]:
        return [] if (text := self.get(spec)) == self.default else port_mappings.parse(text)


@dataclass(frozen=True, kw_only=True)
class Mounts(ComponentFlag):
    def parse(self, text: str) -> str:
        return ",".join(map(str, host_mounts.parse(text, Path.cwd())))


@dataclass(frozen=True, kw_only=True)
class Field(Setting):
    def get(self, spec: ClusterSpec) -> Any:
        return getattr(spec, self.key)

    def put(self, spec: ClusterSpec, value: Any) -> ClusterSpec:
        return replace(spec, **{self.key: self.get(ClusterSpec()) if value is None else value})


@dataclass(frozen=True, kw_only=True)
class AddressRange(Field):
    prefixes: range

    def parse(self, text: str) -> str:
        try:
            network = IPv4Network(text)
        except ValueError as error:
            raise ValueError(f"{text!r} is not an IPv4 range such as {self.default}: {error}") from None
        if network.prefixlen not in self.prefixes:
            raise ValueError(f"{text!r} needs a prefix from /{self.prefixes[0]} to /{self.prefixes[-1]}")
        if taken := next((each for each in RESERVED_RANGES if network.overlaps(IPv4Network(each))), None):
            raise ValueError(f"{text!r} overlaps {taken}, which is reserved")
        return str(network)


@dataclass(frozen=True, kw_only=True)
class Parsed(Field):
    convert: Callable[[str], Any]

    def parse(self, text: str) -> Any:
        return self.convert(text)


@dataclass(frozen=True, kw_only=True)
class EtcdServers(Field):
    def parse(self, text: str) -> str:
        urls = [each.strip().removesuffix("/") for each in text.split(",")]
        for url, parts in zip(urls, map(urlsplit, urls), strict=True):
            if (
                url not in (f"http://{parts.netloc}", f"https://{parts.netloc}")
                or not parts.port
                or "@" in url
            ):
                raise ValueError(f"{url!r} is no URL such as https://e1:2379")
        return ",".join(dict.fromkeys(urls))

    def put(self, spec: ClusterSpec, value: str | None) -> ClusterSpec:
        """Without an etcd, its other settings go too."""
        usual = {} if value else {each.key: each.get(ClusterSpec()) for each in OF_ETCD}
        return super().put(replace(spec, **usual), value)


@dataclass(frozen=True, kw_only=True)
class Listen(Field):
    def parse(self, text: str) -> str:
        host, colon, port = text.partition(":")
        try:
            address = IPv4Address(host)
        except ValueError:
            raise ValueError(f"{text!r} is no IPv4 address such as 192.0.2.10") from None
        if any(address in IPv4Network(each) for each in RESERVED_RANGES):
            raise ValueError(f"{host} is no address at which other machines can reach this one")
        return f"{address}:{_number(port, 1, MAX_PORT) if colon else USUAL_API_PORT}"

    def put(self, spec: ClusterSpec, value: str | None) -> ClusterSpec:
        alone = spec if value else replace(spec, machine=None, servers=())
        return super().put(alone, value).with_counts({machine_agent.COUNT: int(bool(value))})


@dataclass(frozen=True, kw_only=True)
class Processes(Setting):
    count: Count

    def parse(self, text: str) -> int | Bounds:
        return (_bounds if self.count.by_load else _number)(text, self.count.fewest, self.count.most)

    def get(self, spec: ClusterSpec) -> Bounds:
        return spec.bounds(self.key)

    def put(self, spec: ClusterSpec, value: int | Bounds | None) -> ClusterSpec:
        return spec.with_numbers({self.key: self.count.default if value is None else value})


@dataclass(frozen=True, kw_only=True)
class ApiPort(Setting):
    def parse(self, text: str) -> int:
        return _number(text, 1, MAX_PORT)

    def get(self, spec: ClusterSpec) -> int | str:
        return spec.ports.get("apiserver", self.default)

    def put(self, spec: ClusterSpec, value: int | None) -> ClusterSpec:
        """The default is no entry, until `spec_file.completed` finds a free port."""
        others = {name: port for name, port in spec.ports.items() if name != "apiserver"}
        return replace(spec, ports={"apiserver": value, **others} if value else others)


@dataclass(frozen=True, kw_only=True)
class RegistryPort(Setting):
    def parse(self, text: str) -> int | str:
        return text if text == OFF else _number(self.bare if text == ON else text, 1, MAX_PORT)

    def get(self, spec: ClusterSpec) -> int | str:
        return registry.port(spec) or OFF

    def put(self, spec: ClusterSpec, value: int | str | None) -> ClusterSpec:
        ports = {name: port for name, port in spec.ports.items() if name != registry.PROCESS}
        ports |= {registry.PROCESS: value} if isinstance(value, int) else {}
        return replace(spec, ports=ports).with_counts({registry.COUNT: int(isinstance(value, int))})


def _range_refusal(old: str, _: str) -> str:
    return (
        f"the address ranges of an existing cluster cannot be changed: this one is {old}; nothing was changed"
    )


def _network_refusal(old: str, _: str) -> str:
    """Its addresses follow from it."""
    return (
        f"the network mode of an existing cluster cannot be changed: it is {old}; nothing was changed. "
        f"To create another cluster beside it, set {HOME_VARIABLE} to a new directory"
    )


def _ip_family_refusal(old: str, _: str) -> str:
    if old != IpFamily.DUAL:
        return ""
    return "a dual-stack cluster keeps both: its services have IPv4 and IPv6 addresses; nothing was changed"


def _runtime_unavailable(runtime: str) -> str:
    if runtime != "containerd":
        return ""
    from node.runtime.cri.containerd import local  # few need it

    return local.obstacle()


def misplaced(spec: ClusterSpec, root: Path) -> str:
    """Say why such a cluster cannot live in this state directory; else nothing."""
    if by_key()["runtime"].get(spec) == "containerd" and set(str(root)) & set(",:\\"):
        return (
            f"containerd cannot mount images below {root}, since the options of an overlay take no comma, colon or "
            "backslash in a path; set $BALSA_HOME to another directory, or use --runtime process"
        )
    return ""


def _server_names(text: str) -> str:
    """Parse DNS names and addresses, and spell them as a certificate does."""
    names = []
    for each in text.lower().split(","):
        try:
            names.append(str(ip_address(each)))
        except ValueError:
            if len(each) > MAX_NAME_LENGTH or not re.fullmatch(_DNS_NAME, each):
                raise ValueError(f"{each!r} is neither a DNS name nor an IP address") from None
            names.append(each)
    return ",".join(dict.fromkeys(names))


def _etcd_file(name: str, meaning: str) -> Parsed:
    return Parsed(
        name=f"etcd-{name}",
        group=Group.ETCD,
        metavar="FILE",
        default="none",
        help=meaning,
        convert=os.path.abspath,
    )


_COUNT_GROUPS = {"nodes": Group.NODES, "hollow-nodes": Group.NODES, "ingress-controllers": Group.NETWORKING}
OF_ETCD: list[Setting] = [
    EtcdServers(
        name="etcd-servers",
        group=Group.ETCD,
        metavar="URL,...",
        default="Balsa's own store",
        help="keep the objects in this existing etcd, 3.4 or newer",
    ),
    _etcd_file("cafile", "CA of that etcd's certificates"),
    _etcd_file("certfile", "client certificate for that etcd"),
    _etcd_file("keyfile", "private key of that certificate"),
    Field(name="etcd-user", group=Group.ETCD, metavar="NAME", default="none", help="user of that etcd"),
    _etcd_file("password-file", "file with the password of that user"),
    Parsed(
        name="etcd-prefix",
        group=Group.ETCD,
        metavar="PREFIX",
        default=prefix.USUAL,
        help="what this cluster's keys in that etcd begin with",
        convert=prefix.checked,
    ),
]
PORTS = Ports(
    name="ports",
    group=Group.NETWORKING,
    components=("node",),
    flag="--published-ports",
    metavar="[NODE=][ADDRESS:]PORT:NODE_PORT[/udp],...",
    default="none",
    help="ports of this machine that lead to a NodePort or hostPort, or with 80 and 443 to the ingress",
)
MOUNTS = Mounts(
    name="mounts",
    group=Group.NODES,
    components=("node",),
    flag="--host-mounts",
    metavar="[NODE=]PATH:NODE_PATH[:ro],...",
    default="none",
    help="paths of this machine that hostPath volumes find under another name",
)
SETTINGS: list[Setting] = [
    PORTS,
    MOUNTS,
    ApiPort(name="port", metavar="PORT", default="a free port", help="port of the API server on 127.0.0.1"),
    Field(
        name="network",
        group=Group.NETWORKING,
        choices=NetworkMode,
        default=NetworkMode.AUTO,
        help="how pods get addresses: in network namespaces (netns), on the loopback interface, or netns "
        "where the machine allows it (auto)",
        refusal=_network_refusal,
    ),
    Field(
        name="ip-family",
        group=Group.NETWORKING,
        choices=IpFamily,
        default=IpFamily.IPV4,
        help="addresses of nodes, pods and services: IPv4 only, or dual-stack, which a cluster can also get later",
        refusal=_ip_family_refusal,
    ),
    AddressRange(
        name="cluster-cidr",
        group=Group.NETWORKING,
        metavar="CIDR",
        prefixes=range(8, 23),
        default=ClusterSpec().cluster_cidr,
        help="address range of pods, of which each node gets a /24",
        refusal=_range_refusal,
    ),
    AddressRange(
        name="service-cidr",
        group=Group.NETWORKING,
        metavar="CIDR",
        prefixes=range(12, 28),
        default=ClusterSpec().service_cidr,
        help="address range of services",
        refusal=_range_refusal,
    ),
    RegistryPort(
        name="registry",
        group=Group.CONTAINERS,
        metavar="PORT",
        bare=str(registry.DEFAULT_PORT),
        default=OFF,
        help=f"serve a registry at localhost:PORT, or at port {registry.DEFAULT_PORT}, for tools that push images",
    ),
    ComponentFlag(
        name="runtime",
        group=Group.CONTAINERS,
        components=("node",),
        flag="--container-runtime",
        choices=("process", "containerd"),
        default="process",
        help="container runtime: Balsa's own, or one containerd for each node, which needs root",
        unavailable=_runtime_unavailable,
    ),
    ComponentFlag(
        name="pull",
        group=Group.CONTAINERS,
        components=("node",),
        choices=PullMode,
        default=PullMode.AUTO,
        help="auto: pull images, and run this machine's programs when no registry can be reached; "
        "always: pull images, and fail otherwise; off: pull nothing, and run this machine's programs",
    ),
    ComponentFlag(
        name="egress",
        group=Group.NETWORKING,
        components=("node",),
        choices=Egress,
        default=Egress.ON,
        help="what pods reach outside the cluster: what this machine reaches (on), nothing (off), or also the "
        "metadata services of cloud machines at 169.254.0.0/16 (all)",
    ),
    ComponentFlag(
        name="proxy-mode",
        group=Group.NETWORKING,
        components=("node",),
        choices=("nftables", "userspace"),
        default="nftables, where the kernel has it",
        help="how the service proxy forwards connections: by DNAT in the kernel, which keeps the client's "
        "address, or through each node's agent",
    ),
    ComponentFlag(
        name="ingress-nginx",
        group=Group.NETWORKING,
        components=("controller-manager",),
        choices=(ON, OFF),
        bare=ON,
        default=OFF,
        help="serve Ingresses of the class nginx, with its commonest annotations, until ingress-nginx is installed",
    ),
    ComponentFlag(
        name="zones",
        group=Group.NODES,
        components=("cloud-controller-manager",),
        metavar="ZONE,...",
        default=",".join(ZONES),
        help="zones of the nodes, which get them in turn",
    ),
    FeatureGates(
        name="feature-gates",
        components=("apiserver",),
        metavar="NAME=BOOL,...",
        default="those of Kubernetes",
        help="feature gates; those that Balsa does not know or cannot switch are named, and nothing is changed",
    ),
    Listen(
        name="listen",
        group=Group.MACHINES,
        metavar="ADDRESS[:PORT]",
        default="127.0.0.1 alone",
        help=f"serve the API (port {USUAL_API_PORT}), NodePorts and ingress there too, and let machines join",
    ),
    Parsed(
        name="tls-san",
        group=Group.MACHINES,
        metavar="NAME,...",
        default="none",
        help="further DNS names or addresses in the API servers' certificates, such as that of a load balancer",
        convert=_server_names,
    ),
    Parsed(
        name="mtu",
        group=Group.MACHINES,
        metavar="BYTES",
        default=str(ClusterSpec().mtu),
        help="largest packet between pods of two machines: 50 bytes less than the network between them takes",
        convert=lambda text: _number(text, MTUS[0], MTUS[-1]),
    ),
    *OF_ETCD,
]


def by_key() -> dict[str, Setting]:
    """Return all settings, the numbers of processes first."""
    counts = [_processes(each.count) for each in COMPONENTS.values() if not each.count.is_implied]
    return {each.key: each for each in (*counts, *SETTINGS)}


def _processes(count: Count) -> Processes:
    text = count.help or f"number of {count.setting.replace('_', ' ')}"
    text += ", or two bounds such as 2..4 between which it follows the load" if count.by_load else ""
    name = count.setting.replace("_", "-")
    group = _COUNT_GROUPS.get(name, Group.CONTROL_PLANE)
    return Processes(name=name, group=group, help=text, default=str(count.default), metavar="N", count=count)


def _number(text: str, fewest: int, most: int) -> int:
    if not (text.isascii() and text.isdigit() and fewest <= int(text) <= most):
        raise ValueError(f"{text!r} is not a number from {fewest} to {most}")
    return int(text)


def _bounds(text: str, fewest: int, most: int) -> Bounds:
    """Parse a number, or two with dots between them."""
    lower, dots, upper = text.partition("..")
    if not dots:
        return Bounds(*[_number(text, fewest, most)] * 2)
    try:
        bounds = Bounds(_number(lower, fewest, most), _number(upper, fewest, most))
    except ValueError:
        raise ValueError(f"{text!r} is not two numbers from {fewest} to {most}, such as 2..4") from None
    if bounds.fewest > bounds.most:
        raise ValueError(f"{text!r} begins with the larger number; try {upper}..{lower}")
    return bounds


def apply(spec: ClusterSpec, chosen: Mapping[str, Any]) -> ClusterSpec:
    """Put values into a specification, by key. `flags` has further flags by component, which come last, and
    `node_shapes` the labels and taints of nodes."""
    known = by_key()
    for key, value in chosen.items():
        if key == "node_shapes":
            spec = replace(spec, node_shapes=value)
        elif key != "flags":
            spec = known[key].put(spec, value)
    for component, flags in chosen.get("flags", {}).items():
        spec = spec.without_flags(component, flags).with_flags(component, flags)
    return spec


def conflict(spec: ClusterSpec) -> str:
    """Say which settings contradict each other, or return ""."""
    pods = IPv4Network(spec.cluster_cidr)
    if pods.overlaps(IPv4Network(spec.service_cidr)):
        return f"the range of pods, {pods}, overlaps that of services, {spec.service_cidr}"
    if spec.counts["nodes"] >= (ranges := 2 ** (24 - pods.prefixlen)):
        return f"the range of pods, {pods}, has room for {ranges - 1} nodes"
    if registry.port(spec) == spec.ports["apiserver"]:
        return f"the registry and the API server cannot share port {registry.port(spec)}"
    for own in (spec.cluster_cidr, spec.service_cidr) if spec.listen else ():
        if IPv4Address(spec.outside()[0]) in IPv4Network(own):
            return f"--listen {spec.listen} lies in the cluster's own range {own}"
    for each in PORTS.of(spec):
        if each.node not in numbered("node", spec.counts["nodes"]):
            return f"port {each.port} leads to {each.node}, which this cluster does not have"
    return _etcd_conflict(spec)


def _etcd_conflict(spec: ClusterSpec) -> str:
    given = [each.name for each in OF_ETCD if each.get(spec) != each.get(ClusterSpec())]
    needs = [(name, "etcd-servers") for name in given]
    for pair in (("etcd-certfile", "etcd-keyfile"), ("etcd-user", "etcd-password-file")):
        needs += [pair, pair[::-1]]
    if "https://" in spec.etcd_servers:
        needs.append(("etcd-servers", "etcd-cafile"))
    return next(
        (f"--{one} needs --{other}" for one, other in needs if one in given and other not in given), ""
    )
