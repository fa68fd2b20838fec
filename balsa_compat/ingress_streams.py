"""The state that the ingress's HTTP/2 `Stream` had as released. Today its connection has it, so it is read-only."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from balsa_compat.adapters import Function

if TYPE_CHECKING:
    from node.ingress.http2.connection import Http2Connection, Stream


def stream(today: Function, self: Stream, connection: Http2Connection, number: int, window: int) -> None:
    today(self, connection, number)
    connection._open(number, False)
    connection.sender._streams[number].window = window


def _ended(self: Stream) -> bool:
    return not self._connection.sender.is_open(self.id)


def _they_ended(self: Stream) -> bool:
    incoming = self._connection._streams.get(self.id)
    return incoming is None or incoming.remote_ended


def _window(self: Stream) -> int:
    outgoing = self._connection.sender._streams.get(self.id)
    return outgoing.window if outgoing else 0


def _pending(self: Stream) -> deque[tuple[bytes, bool]]:
    outgoing = self._connection.sender._streams.get(self.id)
    if outgoing is None or not outgoing.queue:
        return deque()
    return deque([(b"".join(outgoing.queue), outgoing.trailers == b"")])


ended, they_ended, window, pending = map(property, (_ended, _they_ended, _window, _pending))
