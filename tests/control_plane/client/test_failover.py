"""A client leaves a server that is silent or not ready, for one that is ready, and for no other reason."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest
from aiohttp import web

from control_plane.client import failover
from control_plane.client.errors import ConnectionFailed
from control_plane.client.transport import HttpTransport, TokenSource
from tests.waiting import eventually


class Server:
    def __init__(self) -> None:
        self.status, self.looks, self.url = 200, 0, ""

    async def answer(self, request: web.Request) -> web.StreamResponse:
        self.looks += request.path == "/readyz"
        if request.path == "/watch":
            await web.StreamResponse().prepare(request)
        if request.path != "/readyz" or not self.status:
            await asyncio.Event().wait()
        return web.Response(status=self.status)


@pytest.fixture
async def servers(monkeypatch) -> AsyncIterator[list[Server]]:
    for name, value in {"INTERVAL_S": 0.01, "_PAUSE_S": 0.0, "READY_TIMEOUT_S": 0.2}.items():
        monkeypatch.setattr(failover, name, value)
    made, runners = [Server() for _ in range(3)], []
    for each in made:
        runners.append(runner := web.ServerRunner(web.Server(each.answer, handler_cancellation=True)))
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        each.url = f"http://127.0.0.1:{runner.addresses[0][1]}"
    yield made
    for runner in runners:
        await runner.cleanup()


def transport_to(servers: list[Server]) -> failover.FailoverTransport:
    return failover.FailoverTransport(
        lambda url: HttpTransport(url, None, TokenSource()), lambda: [each.url for each in servers]
    )


async def watch(transport: failover.FailoverTransport) -> None:
    async with transport.stream("GET", "/watch", {}, 600) as stream:
        await stream.read()


@pytest.mark.parametrize("status", [0, 500], ids=["silent", "not ready"])
async def test_what_is_under_way_fails_when_the_client_moves(servers, status):
    transport = transport_to(servers)
    waiting = asyncio.gather(
        transport.request("GET", "/slow", {}, None, 600), watch(transport), return_exceptions=True
    )
    await eventually(lambda: servers[0].looks > 2)
    servers[0].status, servers[1].status = status, 500
    assert [isinstance(each, ConnectionFailed) for each in await waiting] == [True, True]
    assert transport.server == servers[2].url
    await transport.close()


async def test_it_stays_while_no_other_is_ready_and_leaves_one_that_is_no_longer_listed(servers):
    for each in servers:
        each.status = 500
    transport = transport_to(listed := list(servers))
    await transport.request("GET", "/readyz", {}, None, 10)
    await eventually(lambda: servers[1].looks > 2)
    assert transport.server == servers[0].url
    del listed[0]
    servers[0].status = servers[1].status = 200
    await eventually(lambda: transport.server == servers[1].url)
    await transport.close()
