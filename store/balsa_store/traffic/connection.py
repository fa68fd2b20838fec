"""A client's connection as a member sees it. Every decoded request passes through `ClientConnection.serve`.

    socket ── TLS ── ClientConnection ── gRPC, the JSON gateway or the channel

It is a protocol to the layer below, and a transport to the layer above. An `Interceptor` can stand between a request
and its handler, and a `Gate` between the client and the bytes. Without them, each costs the test of one attribute.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol, cast

import msgspec

from balsa_store.client.request_record import Client
from balsa_store.mvcc.errors import RequestError
from balsa_store.service.messages import WatchCreateRequest
from balsa_store.service.methods import Handler
from balsa_store.service.service import StoreService
from balsa_store.state.machine import LeaseResult
from balsa_store.watch.stream import WatchResponse

if TYPE_CHECKING:
    from balsa_store.traffic.watches import ClientWatches


@dataclass(slots=True)
class Exchange:
    """A request on its way to its handler. An interceptor sets `fault` to the kind of fault that it injects."""

    connection: ClientConnection
    method: str  # etcd's name, such as Put
    handler: Handler
    service: StoreService
    request: Any
    fault: str = ""

    def proceed(self) -> Awaitable[Any]:
        return self.handler(self.service, self.request)


class Interceptor(Protocol):
    def connected(self, connection: ClientConnection) -> None:
        """See a new connection once its client is known, and before any of its bytes are served."""

    async def serve(self, exchange: Exchange) -> Any:
        """Return the response to a request, usually from `exchange.proceed()`. Raises RequestError."""

    async def before_watch(self, watches: ClientWatches, request: WatchCreateRequest) -> str:
        """Return when the watch may be created, with the kind of fault that has delayed it, or ""."""

    def outgoing(self, watches: ClientWatches, responses: list[WatchResponse]) -> list[WatchResponse]:
        """Return the responses that a watch stream sends in place of these."""


class Gate(Protocol):
    """Decides when a connection's bytes, and its end, are passed on. It must keep the order of each direction."""

    def inbound(self, deliver: Callable[[], object], size_bytes: int) -> None: ...

    def outbound(self, deliver: Callable[[], object], size_bytes: int) -> None: ...


class Traffic:
    """The client connections of one member."""

    def __init__(self) -> None:
        self.connections: dict[ClientConnection, None] = {}
        self.interceptor: Interceptor | None = None
        # These are the clients that have last granted or renewed each lease at this member.
        self.lease_owners: dict[int, Client] = {}


class ClientConnection(asyncio.Protocol, asyncio.Transport):
    def __init__(self, traffic: Traffic, protocol: asyncio.Protocol, client: Client) -> None:
        self.traffic = traffic
        self.client = client  # Its user is that of the latest request.
        self.gate: Gate | None = None
        self.fault = ""  # While this is set, the record names it as the fault of each request.
        self.watch_streams: dict[ClientWatches, None] = {}
        # Tells whether the client still waits for the call with this number. gRPC replaces it.
        self.awaits: Callable[[int], bool] = _always
        self._protocol = protocol
        self._certificate_user = client.user
        self._service: StoreService | None = None

    # -- requests --

    async def serve(
        self, method: str, handler: Handler, service: StoreService, request: Any, number: int = 0
    ) -> Any:
        """Return the handler's response to a request. `number` identifies the call for `awaits`."""
        if service is not self._service:
            self.note_user(service)
        interceptor = self.traffic.interceptor
        if interceptor is None:
            return await handler(service, request)
        return await interceptor.serve(Exchange(self, method, handler, service, request))

    def renewed(self, service: StoreService, results: list[LeaseResult]) -> None:
        """Note the renewals that a LeaseKeepAlive stream is about to answer."""

    def note_user(self, service: StoreService) -> None:
        self._service = service
        try:
            user = service.caller or self._certificate_user
        except RequestError:  # The token is invalid.
            user = self._certificate_user
        if user != self.client.user:
            self.client = msgspec.structs.replace(self.client, user=user)

    def reset(self) -> None:
        """End the connection at once, whatever its gate holds back. No further reply reaches the client."""
        self.gate = None
        self.awaits = _never
        self.below.abort()

    # -- callbacks of the layer below --

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.below = cast(asyncio.Transport, transport)  # uvloop's transports do not subclass it
        self.traffic.connections[self] = None
        if self.traffic.interceptor is not None:
            self.traffic.interceptor.connected(self)
        self._protocol.connection_made(self)

    def data_received(self, data: bytes) -> None:
        if self.gate is None:
            self._protocol.data_received(data)
        else:
            self.gate.inbound(lambda: self._protocol.data_received(data), len(data))

    def connection_lost(self, exc: Exception | None) -> None:
        self.awaits = _never
        if self.gate is None:
            self._end(exc)
        else:
            self.gate.inbound(partial(self._end, exc), 0)

    def _end(self, exc: Exception | None) -> None:
        protocol = self._protocol
        # A member collects no old cycles, so none may remain.
        self._protocol = _NO_PROTOCOL
        self.gate = None
        self.awaits = _never
        self.traffic.connections.pop(self, None)
        protocol.connection_lost(exc)

    def pause_writing(self) -> None:
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        self._protocol.resume_writing()

    # -- the transport's methods, for the layer above --

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self.gate is None:
            self.below.write(data)
        else:
            self.gate.outbound(partial(self._write_late, bytes(data)), len(data))

    def _write_late(self, data: bytes) -> None:
        if not self.below.is_closing():
            self.below.write(data)

    def close(self) -> None:
        if self.gate is None:
            self.below.close()
        else:
            self.gate.outbound(self.below.close, 0)

    def abort(self) -> None:
        self.below.abort()

    def is_closing(self) -> bool:
        return self.below.is_closing()

    def pause_reading(self) -> None:
        self.below.pause_reading()

    def resume_reading(self) -> None:
        self.below.resume_reading()

    def get_write_buffer_size(self) -> int:
        return self.below.get_write_buffer_size()

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = cast(asyncio.Protocol, protocol)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self.below.get_extra_info(name, default)


def connection_of(transport: object) -> ClientConnection:
    """Return a protocol's client connection. A protocol that runs on a bare transport gets an unobserved one."""
    if isinstance(transport, ClientConnection):
        return transport
    return ClientConnection(Traffic(), _NO_PROTOCOL, Client(""))


def _always(number: int) -> bool:
    return True


def _never(number: int) -> bool:
    return False


_NO_PROTOCOL = asyncio.Protocol()
