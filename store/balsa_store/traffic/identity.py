"""Finds out who is at the other end of a new connection, before its first request is served.

The order matters, because a program such as etcdctl exits as soon as it has its reply.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Generator
from pathlib import Path
from typing import cast

from msgspec.structs import replace

from balsa_base.transport import socket_owners
from balsa_base.transport.tls_layer import common_name
from balsa_store import own_client
from balsa_store.client.request_record import Client

_SLICE_S = 0.002  # Other clients are served between two slices of a search.
# Searches that outlast one slice may take this much time in each period. After that, they give up.
_LONG_SEARCHES_S = 1.0
_PERIOD_S = 20.0

Search = Generator[None, None, Client]


def from_handshake(transport: asyncio.BaseTransport, is_trusted: bool) -> Client:
    """Return what the connection itself tells of its client. Only a trusted client may call itself Balsa's own."""
    host, port = (transport.get_extra_info("peername") or ("", 0))[:2]
    tls = transport.get_extra_info("ssl_object")
    return Client(
        f"[{host}]:{port}" if ":" in host else f"{host}:{port}",
        user=common_name(transport),
        is_balsa=is_trusted and tls.selected_alpn_protocol() == own_client.ALPN_PROTOCOL,
    )


class Identifier:
    """Names the processes and pods behind connections. `nodes` holds the root directories of the nodes."""

    def __init__(self, nodes: Path | None = None) -> None:
        self._nodes = nodes
        self._finder = socket_owners.ProcessFinder()
        self._spent_s = 0.0
        self._period_began = 0.0

    def search(self, transport: asyncio.BaseTransport, client: Client) -> Search:
        own, other = map(transport.get_extra_info, ("sockname", "peername"))
        peer = socket_owners.peer_socket(own, other) if own and other else None
        if peer is None:
            return client
        if self._nodes is not None and (pod := socket_owners.noted_pod(self._nodes, peer)):
            return replace(client, pod=pod, is_balsa=False)
        process = yield from self._finder.find(peer)
        return client if process is None else replace(client, **process._asdict())

    def grant_slice(self) -> bool:
        """Tell whether a search may go on for another slice, and count that slice."""
        if (now := time.monotonic()) - self._period_began > _PERIOD_S:
            self._period_began = now
            self._spent_s = 0.0
        self._spent_s += _SLICE_S
        return self._spent_s <= _LONG_SEARCHES_S


class Arrival(asyncio.Protocol):
    """A placeholder protocol that holds a new connection until its client is known, and then hands it over."""

    def __init__(
        self, identifier: Identifier | None, is_trusted: bool, accept: Callable[[Client], asyncio.Protocol]
    ) -> None:
        self._identifier = identifier
        self._is_trusted = is_trusted
        self._accept = accept
        self._received = b""
        self._next: asyncio.Protocol | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's transports do not subclass it
        self._client = from_handshake(transport, self._is_trusted)
        if self._identifier is None:
            self._hand_over(self._client)
        else:
            self._continue(self._identifier, self._identifier.search(transport, self._client))

    def data_received(self, data: bytes) -> None:
        if self._next is not None:  # The caller has kept this protocol across `connection_made`.
            self._next.data_received(data)
        else:
            self._received += data
            self._transport.pause_reading()

    def _continue(self, identifier: Identifier, search: Search) -> None:
        if self._transport.is_closing():
            return
        slice_ends = time.monotonic() + _SLICE_S
        try:
            while time.monotonic() < slice_ends:
                next(search)
        except StopIteration as end:
            self._hand_over(end.value)
            return
        if identifier.grant_slice():
            asyncio.get_running_loop().call_soon(self._continue, identifier, search)
        else:
            self._hand_over(self._client)

    def _hand_over(self, client: Client) -> None:
        self._next = self._accept(client)
        self._transport.set_protocol(self._next)
        if self._received:
            self._transport.resume_reading()
        self._next.connection_made(self._transport)
        if self._received:
            self._next.data_received(self._received)
