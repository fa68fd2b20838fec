"""What NetworkPolicies let pods send and receive, as a function of policies, pods and namespaces. Pure.

A pod that no policy selects for a direction is open in it; else its filter has the openings of all policies that
do, and no others. A connection needs an opening on both sides. Pods of the host's network are part of their node,
which cannot be told from what it does for its pods: it is let in everywhere.

A table is about one IP family. Where pods have both, there are two tables, which follow from the same policies.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import Any

from control_plane.api.selectors import LabelSelector, from_label_selector
from node.network.addresses import API_SERVERS, of_api_server, without

Address = IPv4Address | IPv6Address
Network = IPv4Network | IPv6Network

_FIRST_API_SERVER = IPv4Network(of_api_server(1))
ANYWHERE: Mapping[int, tuple[Network, ...]] = {  # by IP version
    4: (IPv4Network("0.0.0.0/0"),),
    6: (IPv6Network("::/0"),),
}
LAST_PORT = 65535
MAX_ANSWERS = 10_000  # that are kept; datagrams are asked about one by one
INGRESS, EGRESS = "Ingress", "Egress"
ENDED = ("Succeeded", "Failed")

Object = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Pod:
    """What policies know of one."""

    namespace: str
    name: str
    address: Address
    labels: Mapping[str, str] = field(default_factory=dict)
    ports: Mapping[tuple[str, str], int] = field(default_factory=dict)  # by name and protocol

    @classmethod
    def of(cls, pod: Object, address: str = "", version: int = 4) -> Pod | None:
        """None for those that have no address of their own in this IP version."""
        metadata, spec, status = pod["metadata"], pod["spec"], pod.get("status") or {}
        address = address or _address_of(status, version)
        if not address or spec.get("hostNetwork") or status.get("phase") in ENDED:
            return None
        ports = {
            (port["name"], port.get("protocol", "TCP")): port["containerPort"]
            for container in (*(spec.get("initContainers") or ()), *spec["containers"])
            for port in container.get("ports") or ()
            if port.get("name")
        }
        labels = metadata.get("labels") or {}
        return cls(metadata["namespace"], metadata["name"], ip_address(address), labels, ports)


def _address_of(status: Object, version: int) -> str:
    addresses = [each["ip"] for each in status.get("podIPs") or ()] or [status.get("podIP") or ""]
    return next((each for each in addresses if each and (":" in each) == (version == 6)), "")


@dataclass(frozen=True, slots=True)
class Ports:
    protocol: str
    first: int = 0
    last: int = LAST_PORT


@dataclass(frozen=True, slots=True)
class Opening:
    """For the other side's addresses, and the server's ports; None: every port and protocol."""

    pods: frozenset[Address] = frozenset()
    blocks: tuple[Network, ...] = ()
    ports: tuple[Ports, ...] | None = None

    def admits(self, other: Address, protocol: str, port: int) -> bool:
        if self.ports is not None and not any(
            each.protocol == protocol and each.first <= port <= each.last for each in self.ports
        ):
            return False
        return other in self.pods or any(other in block for block in self.blocks)


Openings = tuple[Opening, ...]


@dataclass(frozen=True, slots=True)
class Walls:
    """What may enter and leave one pod; None: it is not isolated in that direction."""

    ingress: Openings | None = None
    egress: Openings | None = None


OPEN = Walls()


class Table:
    def __init__(
        self,
        policies: Iterable[Object],
        pods: Iterable[Pod],
        namespaces: Mapping[str, Mapping[str, str]],
        nodes: Sequence[Network] = (),
        version: int = 4,
    ) -> None:
        """`namespaces`: their labels. `nodes`: who is let in everywhere. `version`: of IP."""
        self._namespaces = namespaces
        self._nodes = nodes
        self._pods = {pod.address: pod for pod in pods}
        self._in_namespace: dict[str, list[Pod]] = defaultdict(list)
        for pod in self._pods.values():
            self._in_namespace[pod.namespace].append(pod)
        self._policies: dict[str, list[_Policy]] = defaultdict(list)
        for policy in policies:
            self._policies[policy["metadata"]["namespace"]].append(_Policy(policy, self._select, version))
        self._by_address: dict[Address, Walls] = {}
        self._answers: dict[tuple[str, str, str, int], bool] = {}

    def walls(self, address: Address) -> Walls:
        found = self._by_address.get(address)
        if found is None:
            pod = self._pods.get(address)
            found = self._by_address[address] = self._isolation_of(pod) if pod is not None else OPEN
        return found

    def admits(self, client: str, server: str, protocol: str, port: int) -> bool:
        """Whether the client may connect to this port of the server; either can be outside the cluster."""
        question = client, server, protocol, port
        answer = self._answers.get(question)
        if answer is None:
            if len(self._answers) >= MAX_ANSWERS:
                self._answers.clear()
            answer = self._answers[question] = self._decide(*question)
        return answer

    def _decide(self, client: str, server: str, protocol: str, port: int) -> bool:
        sender, receiver = ip_address(client), ip_address(server)
        if sender == receiver or any(sender in network for network in self._nodes):
            return True
        ways = ((self.walls(sender).egress, receiver), (self.walls(receiver).ingress, sender))
        return all(
            openings is None or any(each.admits(other, protocol, port) for each in openings)
            for openings, other in ways
        )

    def _isolation_of(self, pod: Pod) -> Walls:
        policies = [
            each for each in self._policies.get(pod.namespace, ()) if each.selector.matches(pod.labels)
        ]
        ingress = [each for each in policies if INGRESS in each.types]
        egress = [each for each in policies if EGRESS in each.types]
        return Walls(
            tuple(opening for each in ingress for opening in each.ingress(pod)) if ingress else None,
            tuple(opening for each in egress for opening in each.egress) if egress else None,
        )

    def _select(self, peer: Object, namespace: str) -> Iterator[Pod]:
        """`namespace`: the policy's."""
        pods = from_label_selector(peer.get("podSelector") or {})
        for each in self._selected_namespaces(peer.get("namespaceSelector"), namespace):
            yield from (pod for pod in self._in_namespace.get(each, ()) if pods.matches(pod.labels))

    def _selected_namespaces(self, selector: Object | None, own: str) -> Iterable[str]:
        if selector is None:
            return (own,)
        wanted = from_label_selector(selector)
        return [name for name, labels in self._namespaces.items() if wanted.matches(labels)]


class _Policy:
    """One, read once for all pods that it selects."""

    def __init__(self, policy: Object, select: Any, version: int) -> None:
        self._spec: Object = policy["spec"]
        self._namespace: str = policy["metadata"]["namespace"]
        self._select = select
        self._version = version
        self.selector: LabelSelector = from_label_selector(self._spec.get("podSelector") or {})
        usual = (INGRESS, EGRESS) if self._spec.get("egress") else (INGRESS,)
        self.types: Sequence[str] = self._spec.get("policyTypes") or usual

    def ingress(self, pod: Pod) -> Iterator[Opening]:
        """Named ports are the pod's own."""
        for rule, (pods, blocks) in zip(self._spec.get("ingress") or (), self._sources, strict=True):
            wanted = rule.get("ports")
            ports = tuple(_ports(wanted, pod)) if wanted else None
            if ports != ():
                yield Opening(pods, blocks, ports)

    @cached_property
    def egress(self) -> Openings:
        """Named ports are those of the pods that are reached: each may give the name to another number."""
        return tuple(
            opening for rule in self._spec.get("egress") or () for opening in self._egress_rule(rule)
        )

    def _egress_rule(self, rule: Object) -> Iterator[Opening]:
        wanted = rule.get("ports")
        pods, blocks = self._peers(rule.get("to"))
        numbers = tuple(_ports(wanted)) if wanted else None
        if numbers != ():
            yield Opening(frozenset(each.address for each in pods), blocks, numbers)
        named = [each for each in wanted or () if isinstance(each.get("port"), str)]
        if not named:
            return
        if blocks == ANYWHERE[self._version]:
            pods = tuple(self._select({"namespaceSelector": {}}, self._namespace))
        having: dict[tuple[Ports, ...], set[Address]] = defaultdict(set)
        for pod in pods:
            having[tuple(_ports(named, pod))].add(pod.address)
        yield from (Opening(frozenset(each), (), ports) for ports, each in having.items() if ports)

    @cached_property
    def _sources(self) -> list[tuple[frozenset[Address], tuple[Network, ...]]]:
        peers = [self._peers(rule.get("from")) for rule in self._spec.get("ingress") or ()]
        return [(frozenset(each.address for each in pods), blocks) for pods, blocks in peers]

    def _peers(self, peers: Sequence[Object] | None) -> tuple[tuple[Pod, ...], tuple[Network, ...]]:
        if not peers:
            return (), ANYWHERE[self._version]
        given = [peer["ipBlock"] for peer in peers if peer.get("ipBlock")]
        blocks = tuple(part for each in given for part in _block(each, self._version))
        selecting = (peer for peer in peers if not peer.get("ipBlock"))
        return tuple(pod for peer in selecting for pod in self._select(peer, self._namespace)), blocks


def _ports(wanted: Iterable[Object], pod: Pod | None = None) -> Iterator[Ports]:
    """Names that the pod does not have are no port; without a pod, no name is."""
    for each in wanted:
        protocol, port = each.get("protocol") or "TCP", each.get("port")
        if isinstance(port, str):
            port = pod.ports.get((port, protocol)) if pod is not None else None
            if port is None:
                continue
        if port is None:
            yield Ports(protocol)
        else:
            yield Ports(protocol, port, each.get("endPort") or port)


def _block(block: Object, version: int) -> list[Network]:
    """What is left of it without its exceptions. Nobody in a table has an address of the other version."""
    whole = ip_network(block["cidr"], strict=False)
    holes = [ip_network(each, strict=False) for each in block.get("except") or ()]
    if whole == _FIRST_API_SERVER and version == 4:  # a connection to the API may be led to any of them
        return [whole, *API_SERVERS]
    return without(whole, *holes) if whole.version == version else []


def what_counts(pod: Object) -> dict[str, Any]:
    """Strip a pod down to what policies need, since all pods of the cluster are cached."""
    metadata, spec, status = pod["metadata"], pod["spec"], pod.get("status") or {}
    keys = ("namespace", "name", "uid", "resourceVersion", "labels")
    groups = {
        group: [{"ports": each["ports"]} for each in spec.get(group) or () if each.get("ports")]
        for group in ("initContainers", "containers")
    }
    return {
        "metadata": {key: metadata[key] for key in keys if key in metadata},
        "spec": {"hostNetwork": spec.get("hostNetwork", False), **groups},
        "status": {key: status[key] for key in ("podIP", "podIPs", "phase") if key in status},
    }
