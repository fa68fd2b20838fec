"""A fast path for a plain request: one that came whole in one read, on a route that changes nothing.

The C extension writes the bytes for the server, and later those for the client, so no Request and no Exchange is
made. At any other event (no idle connection, a response in pieces, a timeout, a side that is slow or gone) the
shortcut expands into the Exchange that there would have been. Errors, retries and timeouts are left to that.
"""

from __future__ import annotations

from typing import Protocol

import msgspec

from balsa_control_plane.api import native
from balsa_node.ingress.proxy.exchange import Client, Exchange, Forward
from balsa_node.ingress.proxy.interface import PlainPlan
from balsa_node.ingress.proxy.message import MAX_HEAD_BYTES, Request, read_request
from balsa_node.ingress.proxy.server_side import Pool, ServerConnection
from balsa_node.proxy.rules import Backend


class _Client(Client, Protocol):
    def end_shortcut(self, response: bytes) -> None:
        """Send the whole response, and wait for the next request."""

    def replace_shortcut(self, request: Request, exchange: Exchange) -> None:
        """Leave the request to this exchange."""


class Shortcut(msgspec.Struct):
    client: _Client
    pool: Pool
    plan: PlainPlan
    received: bytes  # the request as the client sent it
    rewritten: bytes  # the request as the server gets it
    head_bytes: int  # how much of that is `Forward.head`
    backend: Backend | None = None
    server: ServerConnection | None = None

    def start(self, repeatable: bool) -> None:
        """Send the request on an idle connection to the next backend, or else expand."""
        self.backend = backend = self.plan[0].pick(self.client.address)
        self.server = server = None if backend is None else self.pool.take(backend, repeatable)
        if server is None:
            self.expand()
            return
        server.taker = self
        server.transport.write(self.rewritten)

    def expand(self) -> Exchange:
        """Hand the request over to a new Exchange, and return that."""
        head, _, body = self.received.partition(b"\r\n\r\n")
        request = read_request(head)
        balancer, timeout_s, about = self.plan
        plan = Forward(balancer, self.rewritten[: self.head_bytes], timeout_s, about)
        exchange = Exchange(self.client, request, plan, self.pool)
        self.client.replace_shortcut(request, exchange)
        if self.server is not None and self.server.is_open:
            self.server.taker = exchange
        exchange.take_over(body, self.backend, self.server)
        return exchange

    def from_server(self, data: bytes) -> None:
        assert native.extension is not None
        assert self.server is not None
        response = native.extension.whole_response(data, MAX_HEAD_BYTES)
        if response is NotImplemented:
            self.expand().from_server(data)
            return
        self.client.end_shortcut(response)
        self.pool.give_back(self.server)

    def server_is_gone(self, error: Exception | None) -> None:
        self.expand().server_is_gone(error)

    def server_is_slow(self, slow: bool) -> None:
        self.expand().server_is_slow(slow)
