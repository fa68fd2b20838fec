"""The protocols of ports: those that the API accepts, and those that Balsa's nodes forward.

To forward another one, give it a `socket_type` here and a listener in `node/proxy/userspace.py`.
"""

from __future__ import annotations

import socket
from typing import NamedTuple


class PortProtocol(NamedTuple):
    number: int  # in the IP header
    socket_type: socket.SocketKind | None = (
        None  # None: services, host ports and load balancers do not forward it
    )
    listening_state: str = ""  # of a socket that waits for clients, in /proc/net


PROTOCOLS = {
    "TCP": PortProtocol(socket.IPPROTO_TCP, socket.SOCK_STREAM, "0A"),
    "UDP": PortProtocol(socket.IPPROTO_UDP, socket.SOCK_DGRAM, "07"),
    "SCTP": PortProtocol(socket.IPPROTO_SCTP),
}
NAMES = tuple(sorted(PROTOCOLS))
NUMBERS = {name: each.number for name, each in PROTOCOLS.items()}
FORWARDED = {name: each.socket_type for name, each in PROTOCOLS.items() if each.socket_type is not None}
UNPRIVILEGED_STEP = 10_000  # is added to a port of this machine that only root may bind
