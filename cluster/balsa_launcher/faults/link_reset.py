"""Resets open TCP connections for the fault `link-reset`, whether they are busy or idle.

The kernel closes a socket on request (SOCK_DESTROY in sock_diag(7), as `ss --kill` does), and sends a reset to its
peer. So the far end of each connection is closed, and the caller gets the ECONNRESET that a network would give it.
"""

import errno
import os
import socket
import struct
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from functools import partial

from balsa_launcher.errors import ClusterError
from balsa_launcher.faults.link_rules import family_of
from balsa_node.network.errors import HolderGone
from balsa_node.network.namespaces import run_in
from balsa_node.network.netfilter import connections
from balsa_node.network.netfilter.connections import Address

_NETLINK_SOCK_DIAG = 4
_SOCK_DESTROY = 21
_REQUEST_WITH_ACK = 0x05
_HEADER = struct.Struct("=IHHII")
_ALL_BITS = 0xFFFFFFFF
_ANSWER_BYTES = 4096


def reset(callers: Mapping[str, Collection[str]], far_ends: Iterable[str]) -> None:
    """Reset the connections that the network namespaces in `callers` have opened to the addresses that each is
    mapped to. `far_ends` are the namespaces in which such connections may end. Raises ClusterError.
    """
    clients: set[Address] = set()
    for path, servers in callers.items():
        with suppress(HolderGone):  # The pod has ended.
            opened = run_in(path, connections.existing)
            clients.update(found.client for found in opened if found.server[0] in servers)
    for path in far_ends:
        with suppress(HolderGone):
            run_in(path, partial(_close_incoming, clients))
    # If address translation hides a caller from the far end, the caller's own socket is still open.
    for path, servers in callers.items():
        with suppress(HolderGone):
            run_in(path, partial(_close_outgoing, servers))


def _close_incoming(clients: Collection[Address]) -> None:
    for found in connections.existing():
        if found.client in clients:
            _close(found.server, found.client)
        elif found.server in clients:  # A transparent proxy has no listener on the port that was called.
            _close(found.client, found.server)


def _close_outgoing(servers: Collection[str]) -> None:
    for found in connections.existing():
        if found.server[0] in servers:
            _close(found.client, found.server)


def _close(own: Address, peer: Address) -> None:
    """Close a socket of the calling thread's namespace, unless it has closed meanwhile."""
    family = family_of(own[0])
    addresses = (socket.inet_pton(family, address) for address, _ in (own, peer))
    request = (
        struct.pack("=BBxxI", family, socket.IPPROTO_TCP, _ALL_BITS)  # in any state
        + struct.pack("!HH16s16s", own[1], peer[1], *addresses)
        + struct.pack("=III", 0, _ALL_BITS, _ALL_BITS)  # on any interface, and without a cookie
    )
    try:
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_SOCK_DIAG) as netlink:
            netlink.send(
                _HEADER.pack(_HEADER.size + len(request), _SOCK_DESTROY, _REQUEST_WITH_ACK, 1, 0) + request
            )
            (negated,) = struct.unpack_from("=i", netlink.recv(_ANSWER_BYTES), _HEADER.size)
    except OSError as error:
        raise _unsupported(error.errno or errno.EIO) from error
    # The kernel gives ENOENT for a socket that is gone, but also if it has no diagnostics for TCP.
    is_gone = -negated == errno.ENOENT and not any(
        {found.client, found.server} == {own, peer} for found in connections.existing()
    )
    if negated and not is_gone:
        raise _unsupported(-negated)


def _unsupported(code: int) -> ClusterError:
    return ClusterError(
        f"the kernel cannot close connections ({os.strerror(code)}); it needs CONFIG_INET_DIAG_DESTROY"
    )
