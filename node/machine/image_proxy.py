"""On a joined machine: a Unix socket that its node takes for an engine, which leads to the first machine."""

from __future__ import annotations

import socket
from collections.abc import Callable
from pathlib import Path

import aiohttp
from aiohttp import web

from certs.kubeconfig import KubeConfig
from node.images.engines import EXPORT_TIMEOUT_S
from node.images.store import Store
from node.machine.image_server import PORT, ROUTE, SHUTDOWN_S
from node.network.overlay.peers import FIRST
from store.component.overload import stretched

ANSWER_TIMEOUT_S = 3.0


class ImageProxy:
    def __init__(self, config: KubeConfig, store: Store, new_socket: Callable[[], socket.socket]) -> None:
        """`new_socket` makes one in the node's network."""
        self._store = store
        self._session = aiohttp.ClientSession(
            f"https://{FIRST.ip}:{PORT}",
            connector=aiohttp.TCPConnector(
                ssl=config.ssl_context(), socket_factory=lambda _: new_socket(), force_close=True
            ),
            headers={"Authorization": f"Bearer {config.token}"},
            cookie_jar=aiohttp.DummyCookieJar(),
        )

    async def start(self, path: Path) -> web.AppRunner:
        application = web.Application()
        application.router.add_get(ROUTE, self._answer)
        application.on_cleanup.append(lambda _: self._session.close())
        runner = web.AppRunner(application, access_log=None, shutdown_timeout=SHUTDOWN_S)
        await runner.setup()
        await web.UnixSite(runner, path).start()
        return runner

    async def _answer(self, request: web.Request) -> web.StreamResponse:
        timeout = aiohttp.ClientTimeout(sock_connect=stretched(ANSWER_TIMEOUT_S), sock_read=EXPORT_TIMEOUT_S)
        try:
            answer = await self._session.get(request.raw_path, timeout=timeout)
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            # What is here runs on while the link is cut. In place of anything else, a stranger's image might.
            name = request.match_info["name"]
            if self._store.name_of(name) or name.startswith(
                "localhost/"
            ):  # the second: as Podman calls the same
                raise web.HTTPNotFound from error
            raise web.HTTPBadGateway(text=f"the cluster's first machine does not answer: {error}") from error
        async with answer:
            response = web.StreamResponse(status=answer.status)
            await response.prepare(request)
            async for piece in answer.content.iter_any():
                await response.write(piece)
            return response
