"""NetworkPolicies in one IP family of a node: its nodes and services, the table, and its pods' filters.

Nodes are let in everywhere. They speak for pods that use services, and ask the table before they do.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from ipaddress import ip_address, ip_network
from typing import Any

from node.network.addresses import without
from node.network.policy.table import (
    OPEN,
    Address,
    Network,
    Opening,
    Openings,
    Pod,
    Ports,
    Table,
    Walls,
)

NODE_PORTS = (Ports("TCP", 30000, 32767), Ports("UDP", 30000, 32767))
DNS_NAMESPACE, DNS_LABELS = "kube-system", {"k8s-app": "kube-dns"}
DNS_PORTS = {("dns", "UDP"): 53, ("dns-tcp", "TCP"): 53}

Object = dict[str, Any]


@dataclass(slots=True)
class Family:
    """`gateway`: the first address of the node's pods. `balancers`: the load balancers of this machine."""

    nodes: Network
    gateway: Address
    services: Network
    balancers: tuple[Network, ...] = ()
    table: Table = field(default_factory=lambda: Table((), (), {}))
    _starting: dict[Address, Pod] = field(default_factory=dict)  # until the API knows their addresses
    _pods: frozenset[Address] = frozenset()
    _asking: tuple[Network, ...] = ()  # addresses where the service proxy asks the table itself

    @property
    def version(self) -> int:
        return self.nodes.version

    def own(self, addresses: Iterable[str]) -> Address | None:
        """The one of this family."""
        found = map(ip_address, addresses)
        return next((each for each in found if each.version == self.version), None)

    def starts(self, pod: Object, addresses: Iterable[str]) -> None:
        """It has its addresses, and the API does not know them yet."""
        address = self.own(addresses)
        starting = Pod.of(pod, str(address), self.version) if address is not None else None
        if starting is not None:
            self._starting[starting.address] = starting

    def renew(
        self,
        policies: Iterable[Object],
        pods: Iterable[Object],
        namespaces: Mapping[str, Mapping[str, str]],
        local: Iterable[Iterable[str]],
        name_servers: Iterable[str],
    ) -> None:
        """`local`: the addresses of each pod of this node. `name_servers`: where the node itself answers DNS."""
        found = [pod for each in pods if (pod := Pod.of(each, version=self.version)) is not None]
        known, here = {pod.address for pod in found}, {self.own(each) for each in local}
        self._starting = {
            address: pod
            for address, pod in self._starting.items()
            if address in here and address not in known
        }
        found += self._starting.values()
        self._pods = frozenset(pod.address for pod in found)
        servers = self._name_servers(found, name_servers)
        self._asking = tuple(without(self.services, *(ip_network(each.address) for each in servers)))
        nodes = (self.nodes, ip_network(self.gateway), self.services)
        self.table = Table(policies, (*found, *servers), namespaces, nodes, self.version)

    def _name_servers(self, pods: Iterable[Pod], addresses: Iterable[str]) -> list[Pod]:
        """For policies, this node's DNS is the pods that answer elsewhere. Where there are such, it does not."""
        if any(pod.namespace == DNS_NAMESPACE and pod.labels.items() >= DNS_LABELS.items() for pod in pods):
            return []
        found = {ip_address(each) for each in addresses}
        mine = sorted((each for each in found if each.version == self.version), key=int)
        return [Pod(DNS_NAMESPACE, "", each, DNS_LABELS, DNS_PORTS) for each in mine]

    def egress(self, pods: Iterable[Iterable[str]]) -> dict[Address, Openings]:
        """Return what the policies allow to each pod that is isolated for egress."""
        found = {address: self.table.walls(address).egress for each in pods if (address := self.own(each))}
        return {address: openings for address, openings in found.items() if openings is not None}

    def newcomers(
        self, pods: Iterable[Iterable[str]]
    ) -> tuple[frozenset[Address], frozenset[Address | Network]]:
        """Return which of these pods are isolated for ingress and, if any is, all clients that are known."""
        addresses = filter(None, map(self.own, pods))
        isolated = frozenset(each for each in addresses if self.table.walls(each).ingress is not None)
        return isolated, frozenset((*self._pods, self.nodes, self.services) if isolated else ())

    def walls(self, addresses: Iterable[str]) -> Walls:
        """Return the rules of the pod with these addresses. Nodes may enter: they check before they forward."""
        address = self.own(addresses)
        isolation = self.table.walls(address) if address is not None else OPEN
        if isolation.ingress is not None:
            nodes = (self.nodes, ip_network(self.gateway), self.services)
            isolation = replace(isolation, ingress=(Opening(blocks=nodes), *isolation.ingress))
        if isolation.egress is not None:
            services = Opening(blocks=(*self._asking, *self.balancers))
            node_ports = Opening(blocks=(self.nodes,), ports=NODE_PORTS)
            isolation = replace(isolation, egress=(services, node_ports, *isolation.egress))
        return isolation
