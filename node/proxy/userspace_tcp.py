"""One listener of the userspace proxy: TCP.

A backend that refuses is passed over for the next one; when all refuse, the client gets a reset.
"""

from __future__ import annotations

import socket
from collections.abc import Awaitable, Callable

from node.network.relay import Address, TcpRelay
from node.proxy.balancer import Balancer
from node.proxy.rules import Backend

CONNECT_TIMEOUT_S = 5.0
MAX_ATTEMPTS = 4  # backends tried for one connection

Connect = Callable[[Backend, socket.SocketKind], Awaitable[socket.socket]]


class TcpListener(TcpRelay):
    def __init__(self, balancer: Balancer, connect: Connect) -> None:
        super().__init__(self._reach_backend)
        self.balancer = balancer
        self._connect = connect

    def end_forbidden(self) -> None:
        self.end(lambda client, server: not self.balancer.admits(client[0], Backend(*server)))

    async def _reach_backend(self, client: Address, _: Address) -> socket.socket | None:
        failed: frozenset[Backend] = frozenset()
        for _attempt in range(MAX_ATTEMPTS):
            backend = self.balancer.pick(client[0], failed)
            if backend is None:
                return None
            try:
                return await self._connect(backend, socket.SOCK_STREAM)
            except (OSError, TimeoutError):
                failed |= {backend}
        return None
