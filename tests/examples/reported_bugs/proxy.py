"""A TCP proxy on loopback that can reset connections, hold a request back, and lose a reply."""

import socket
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

_READ_BYTES = 65536
# A write is applied within this time, after which its connection is closed.
_LOST_REPLY_S = 1.0


@dataclass
class Trap:
    """Catches the next request that contains `marker`."""

    marker: bytes
    loses_reply: bool
    sprung: threading.Event = field(default_factory=threading.Event)
    released: threading.Event = field(default_factory=threading.Event)


@dataclass(eq=False)
class _Link:
    client: socket.socket
    server: socket.socket
    first_request: bytes = b""
    is_muted: bool = False

    def close(self) -> None:
        for end in (self.client, self.server):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)


class Proxy:
    def __init__(self, port: int, target_port: int) -> None:
        self.url = f"http://127.0.0.1:{port}"
        self._target_port = target_port
        self._listener = socket.create_server(("127.0.0.1", port))
        self._links: set[_Link] = set()
        self._cut_marker: bytes | None = None
        self._trap: Trap | None = None
        _spawn(self._accept)

    def cut(self, marker: bytes = b"") -> None:
        """Close the present and future connections, or only those whose first request contains `marker`."""
        self._cut_marker = marker
        for link in list(self._links):
            if self._is_cut(link):
                link.close()

    def heal(self) -> None:
        self._cut_marker = None

    def hold(self, marker: bytes) -> Trap:
        """Hold back the next request that contains `marker`, until the trap is released."""
        self._trap = Trap(marker, loses_reply=False)
        return self._trap

    def lose_reply(self, marker: bytes) -> Trap:
        """Deliver the next request that contains `marker`, and close its connection instead of answering."""
        self._trap = Trap(marker, loses_reply=True)
        return self._trap

    def _is_cut(self, link: _Link) -> bool:
        return self._cut_marker is not None and self._cut_marker in link.first_request

    def _accept(self) -> None:
        while True:
            _spawn(self._serve, self._listener.accept()[0])

    def _serve(self, client: socket.socket) -> None:
        with suppress(OSError), client, socket.create_connection(("127.0.0.1", self._target_port)) as server:
            link = _Link(client, server)
            if self._is_cut(link):
                return
            self._links.add(link)
            _spawn(self._forward_replies, link)
            try:
                self._forward_requests(link)
            finally:
                self._links.discard(link)
                link.close()

    def _forward_requests(self, link: _Link) -> None:
        while data := link.client.recv(_READ_BYTES):
            link.first_request = link.first_request or data
            if self._is_cut(link):
                return
            if (trap := self._trap) is not None and trap.marker in data:
                self._trap = None
                trap.sprung.set()
                if trap.loses_reply:
                    link.is_muted = True
                    threading.Timer(_LOST_REPLY_S, link.close).start()
                else:
                    trap.released.wait()
            link.server.sendall(data)

    def _forward_replies(self, link: _Link) -> None:
        with suppress(OSError):
            while data := link.server.recv(_READ_BYTES):
                if not link.is_muted:
                    link.client.sendall(data)
        link.close()


def _spawn(function: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=function, args=arguments, daemon=True).start()
