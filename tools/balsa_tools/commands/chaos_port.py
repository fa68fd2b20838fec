"""The port of the temporary store of `balsa chaos --app`.

A program may have etcd's usual address built in. If another server had that port, the program would change that
server's keys. So a run has the port to itself, or does not start the program.
"""

import errno
import socket
from collections.abc import Iterator
from contextlib import contextmanager

from balsa_launcher.errors import ClusterError

ETCD_PORT = 2379
ANY_PORT = 0


@contextmanager
def reserved(port: int) -> Iterator[None]:
    """Keep other runs away from a port while the block runs. Raises ClusterError if the port is taken."""
    if port == ANY_PORT:
        yield
        return
    # The store binds the port only a second later. An abstract socket is a lock for this network namespace.
    with socket.socket(socket.AF_UNIX) as lock:
        try:
            lock.bind(f"\0balsa-chaos-port-{port}")
        except OSError as error:
            raise ClusterError(_refusal(port)) from error
        if _is_taken(port, socket.AF_INET) or _is_taken(port, socket.AF_INET6):
            raise ClusterError(_refusal(port))
        yield


def _is_taken(port: int, family: socket.AddressFamily) -> bool:
    """Tell whether a server listens on any address of this machine. `localhost` may stand for ::1, for example."""
    try:
        with socket.socket(family) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(("", port))
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return False


def _refusal(port: int) -> str:
    return (
        f"port {port} is taken, so your program could reach that server instead of the temporary store. Stop that "
        f"server first (`ss -ltnp 'sport = :{port}'` names it). Otherwise choose another port with --port N, or a "
        "free one with --port 0. That is safe only for a program that reads the endpoint from $ETCDCTL_ENDPOINTS "
        "or $ETCD_ENDPOINTS"
    )
