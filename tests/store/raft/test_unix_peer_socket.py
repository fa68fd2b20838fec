"""A member that is alone may listen for peers on a Unix socket, which takes no options of TCP."""

import socket

from balsa_store.raft.network.transport import _tune


def test_only_a_tcp_socket_gets_the_options_of_tcp():
    with socket.socket(socket.AF_UNIX) as local, socket.socket() as tcp:
        _tune(local)
        _tune(tcp)
        assert tcp.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
