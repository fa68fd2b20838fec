"""The addresses of services belong to the node: what is sent there ends at it, or is led elsewhere by it.

Cluster addresses are one range. An outside address is added when it is first needed, and stays.
"""

from __future__ import annotations

from ipaddress import ip_address, ip_network

from node.network.interface import Network


class LocalAddresses:
    def __init__(self, network: Network, service_cidr: str) -> None:
        """`service_cidr` may be two ranges with a comma between them, one of each IP family."""
        self._network = network
        self._ranges = [ip_network(each, strict=False) for each in service_cidr.split(",")]
        self._known = {network.node_ip}

    async def start(self) -> None:
        for each in self._ranges:
            await self._network.accept_local(str(each))

    async def add(self, address: str) -> None:
        if address in self._known:
            return
        parsed = ip_address(address)
        if not parsed.is_loopback and not any(parsed in each for each in self._ranges):
            await self._network.accept_local(f"{address}/{parsed.max_prefixlen}")
            self._known.add(address)
