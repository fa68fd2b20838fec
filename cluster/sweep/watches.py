"""The operator's watches, whose events can be held back, and which can be broken."""

from __future__ import annotations

import asyncio

import aiohttp
import orjson

from cluster.sweep import proxy
from cluster.sweep.names import Resource
from cluster.sweep.writes import NOISE
from control_plane.api import errors, protobuf
from control_plane.apiserver.messages import PROTOBUF, Response, Write
from control_plane.apiserver.watch_cache.entry import encode_frame
from control_plane.client.streams.duplex import first_of

EXPIRED = errors.expired("too old resource version").status()


class Watches:
    def __init__(self) -> None:
        self.watched: set[Resource] = set()
        self.has_withheld = False
        self._held: Resource | None = None  # None: all
        self._flowing = asyncio.Event()
        self._flowing.set()
        self._broken = asyncio.Event()

    @property
    def are_held(self) -> bool:
        return not self._flowing.is_set()

    def hold(self, resource: Resource | None = None) -> None:
        self._held = resource
        self._flowing.clear()

    def release(self, broken: bool = False) -> None:
        """Deliver what was held back; or drop it, and end all watches with 410."""
        if broken:
            self._broken.set()
            self._broken = asyncio.Event()
        self._flowing.set()

    def relay(self, resource: Resource, answer: aiohttp.ClientResponse, first: bytes = b"") -> Response:
        """Answer a watch with the events of the API server's answer, which come after `first`."""
        self.watched.add(resource)
        broken = self._broken

        async def copy(write: Write) -> None:
            async for frame in proxy.events(answer):
                if self._held in (None, resource) and resource not in NOISE:
                    self.has_withheld |= self.are_held
                    await self._flowing.wait()  # meanwhile the rest waits in the API server
                if broken.is_set():
                    return
                await write(frame)

        async def stream(write: Write) -> None:
            await write(first)
            await first_of(copy(write), broken.wait())
            if broken.is_set():
                await write(_expired(answer.content_type == PROTOBUF))

        response = proxy.head_of(answer)
        response.stream = stream
        return response


def _expired(as_protobuf: bool) -> bytes:
    if as_protobuf:
        return protobuf.encode_watch_event("ERROR", protobuf.encode(EXPIRED))
    return encode_frame("ERROR", orjson.dumps(EXPIRED))
