"""How pods reach the load balancers of this machine, whose addresses are of 127.0.0.0/8.

In a pod such an address would be the pod's own loopback. A route leads those of the cluster's load balancers to the
node instead, where the service proxy listens at them as it does at the addresses of services.

The kernel keeps loopback addresses off every interface but `lo`, unless it is told otherwise (`route_localnet`).
That alone would open the loopback of pods and nodes to their neighbours, so a rule before all routes drops what
comes in for it.

    pod    from eth0 for 127.0.0.0/8: dropped     node    for the load balancers: the node's own
           all else: as before                            from cni0 for 127.0.0.0/8: dropped
           the load balancers: to the node                all else: as before

Every function is called in a thread that has entered the namespace, and is idempotent.
"""

from __future__ import annotations

from ipaddress import IPv4Network
from pathlib import Path

from node.network.rtnetlink import TABLE_LOCAL, Rtnetlink

LOOPBACK = "127.0.0.0/8"
OF_KERNEL, BALANCERS, OTHERS, LOCAL = 0, 1, 2, 3  # the rules' priorities


def set_up_pod(ip: Rtnetlink, uplink: str, gateway: str, address: str, balancers: IPv4Network) -> None:
    _guard_loopback(ip, uplink)
    ip.route_via(str(balancers), gateway, source=address, table=TABLE_LOCAL)


def set_up_node(ip: Rtnetlink, pods: str, balancers: IPv4Network) -> None:
    """Add the node's routing rules for the load balancer range. `pods` is the interface that leads to the pods."""
    ip.add_rule(BALANCERS, TABLE_LOCAL, to=str(balancers))
    _guard_loopback(ip, pods)


def route_to_ingress(ip: Rtnetlink, uplink: str, gateway: str, address: str, balancers: IPv4Network) -> None:
    """Add a node's route for the range's last address, at which the ingress controller listens in the cluster's
    network.
    """
    _guard_loopback(ip, uplink)
    ip.route_via(f"{balancers[-1]}/32", gateway, source=address, table=TABLE_LOCAL)


def _guard_loopback(ip: Rtnetlink, interface: str) -> None:
    """Let the interface route loopback addresses, without exposing the node's own. The guarding rules come first,
    so nothing is exposed at any time.
    """
    ip.add_rule(OTHERS, None, to=LOOPBACK, interface=interface)
    ip.add_rule(LOCAL, TABLE_LOCAL)
    ip.delete_rule(OF_KERNEL, TABLE_LOCAL)
    Path(f"/proc/sys/net/ipv4/conf/{interface}/route_localnet").write_text("1")
