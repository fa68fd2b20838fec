"""A request that takes the shortcut fares as one that does not, whatever happens to it."""

from __future__ import annotations

import asyncio
import itertools
from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import pytest

from balsa_control_plane.api import native
from balsa_node.ingress.proxy import client_side
from balsa_node.ingress.proxy.client_side import Proxy
from balsa_node.ingress.proxy.exchange import Forward
from balsa_node.ingress.proxy.interface import Entrance
from balsa_node.ingress.proxy.message import read_request
from balsa_node.ingress.proxy.server_side import Pool
from balsa_node.ingress.router import Router
from balsa_node.ingress.routes import Changes, Condition, Destination, Kind, Redirect, Route, Table
from tests.node.ingress import test_from_ingress
from tests.node.ingress.gateway import build
from tests.node.ingress.wires import Wire, Wires
from tests.node.virtual_time import idle

pytestmark = pytest.mark.skipif(native.extension is None, reason=native.why_not)

WEB = Destination("default", "web", 80)
ROUTE = Route("web", destinations=(WEB,), head_timeout_s=7)
HTTP = Entrance("http", 80, 80)
GET = b"GET /a?b HTTP/1.1\r\nHost: web\r\nX: y\r\n\r\n"
POST = b"POST / HTTP/1.1\r\nHost: web\r\nContent-Length: 2\r\n\r\nab"
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"


@pytest.fixture(autouse=True)
def fixed_date(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client_side, "formatdate", lambda **_: "today")


def router_of(*routes: Route, balancer: Any = "balancer") -> Router:
    router = Router(lambda _: balancer, lambda: 0.5)
    router.tables = {80: Table({"": routes})}
    return router


class Scene:
    """One client of a proxy with two backends, and the events that may happen to it."""

    def __init__(self, wires: Wires, has_shortcut: bool) -> None:
        wires.servers, wires.dialed, wires.is_allowed = [], [], True
        wires.lead_to(80, 81)
        router = router_of(ROUTE, balancer=wires.plan.balancer)
        decide_plain = router.decide_plain if has_shortcut else None
        wires.proxy = Proxy(router.decide, Pool(wires.proxy.pool.dial), decide_plain=decide_plain)
        self.wires, self.client = wires, wires.client()

    @property
    def server(self) -> Wire | None:
        return next((each for each in self.wires.servers if each.protocol.taker is not None), None)

    async def happen(self, event: bytes | str) -> list[Any]:
        """Let a peer send bytes, or another event happen, and return what all peers see then."""
        wire = (
            self.client if event in (GET, POST, GET[:9]) or str(event).startswith("client") else self.server
        )
        if wire is not None and wire.state == "open":
            await self._happen(event, wire)
        await idle()
        return [(each.take(), each.state, each.is_reading) for each in (self.client, *self.wires.servers)]

    async def _happen(self, event: bytes | str, wire: Wire) -> None:
        connection = self.client.protocol
        match event:
            case bytes():
                await wire.send(event)
            case "client gone" | "server gone":
                await wire.hang_up()
            case "client slow" | "server slow":
                wire.protocol.pause_writing()
            case "client forbidden":
                self.wires.is_allowed = False
                connection.end_forbidden()
            case "client idle":
                connection.end_when_idle()
            case "client parting":
                self.wires.proxy.parting = True
            case "soon" | "late":
                await asyncio.sleep(4 if event == "soon" else 8)
                connection.check(client_side.time.monotonic())


EVENTS = [
    *(GET, POST, GET[:9], OK, OK[:9], OK[:-1], OK + b"more", b"nonsense\r\n\r\n"),
    *("client gone", "client slow", "client forbidden", "client idle", "client parting"),
    *("server gone", "server slow", "soon", "late"),
]


async def compare(wires: Wires, events: tuple[bytes | str, ...]) -> None:
    seen = []
    for has_shortcut in (True, False):
        scene = Scene(wires, has_shortcut)
        seen.append(([await scene.happen(each) for each in events], wires.dialed))
    assert seen[0] == seen[1], events


@pytest.mark.parametrize("sent", [GET, POST], ids=["GET", "POST"])
@pytest.mark.parametrize("before", [(), (GET, OK, GET, OK)], ids=["no connection", "idle connections"])
async def test_each_event(wires: Wires, before: tuple[bytes, ...], sent: bytes) -> None:
    for event in EVENTS:
        await compare(wires, (*before, sent, event, OK, GET, OK))


@pytest.mark.slow
@pytest.mark.parametrize("sent", [GET, POST], ids=["GET", "POST"])
async def test_each_pair_of_events(wires: Wires, sent: bytes) -> None:
    for pair in itertools.product(EVENTS, repeat=2):
        await compare(wires, (GET, OK, GET, OK, sent, *pair, OK, GET, OK))


async def test_a_plain_request_needs_no_exchange(wires: Wires) -> None:
    scene = Scene(wires, has_shortcut=True)
    for each in (GET, OK, GET, OK):
        await scene.happen(each)
    wires.proxy.decide = Mock(side_effect=AssertionError)
    for each in (GET, POST):
        await scene.happen(each)
        assert scene.client.protocol.exchange is None
        assert (await scene.happen(OK))[0][0] == OK


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"path": "/a", "kind": Kind.EXACT, "method": "GET"},
        {"query": (Condition("b", "c".__eq__),)},
        {"changes": Changes(), "head_timeout_s": 0.0},
        {"destinations": (replace(WEB, changes=Changes(), weight=5),)},
    ],
    ids=["prefix", "exact", "query", "no changes", "weight"],
)
def test_a_plain_route_is_decided_alike(fields: dict[str, Any]) -> None:
    router = router_of(replace(ROUTE, **fields))
    plan = router.decide(read_request(b"GET /x/../%61?b=c HTTP/1.1\r\nHost: web"), HTTP, b"")
    balancer, timeout_s, about = router.decide_plain(HTTP, "web", "/x/../%61", "GET", "b=c")
    assert plan == Forward(balancer, plan.head, timeout_s, about)


NOT_PLAIN = {
    "headers": (Condition("x", bool),),
    "changes": Changes(host="other"),
    "redirect": Redirect(),
    "refusal": (503, "no"),
    "timeout_s": 1.0,
    "authorities": b"PEM",
    "https_only": True,
    "auth": object(),
    "max_body_bytes": 1,
    "destinations": (WEB, WEB),
}
NOT_PLAIN_DESTINATION = {"weight": 0, "http2": True, "tls": True} | {
    name: NOT_PLAIN[name] for name in ("changes", "redirect", "refusal")
}


@pytest.mark.parametrize("name", NOT_PLAIN)
def test_a_route_that_does_more_is_not_plain(name: str) -> None:
    router = router_of(replace(ROUTE, path="/a", **{name: NOT_PLAIN[name]}), ROUTE)
    assert router.decide_plain(HTTP, "web", "/a", "GET", "") is None


@pytest.mark.parametrize("name", NOT_PLAIN_DESTINATION)
def test_a_destination_that_does_more_is_not_plain(name: str) -> None:
    destination = replace(WEB, **{name: NOT_PLAIN_DESTINATION[name]})
    assert (
        router_of(replace(ROUTE, destinations=(destination,))).decide_plain(HTTP, "web", "/", "GET", "")
        is None
    )


def test_the_usual_ingress_and_the_usual_http_route_are_plain() -> None:
    rule = test_from_ingress.rule("shop", ("/", "Prefix", "web", 80))
    assert test_from_ingress.serve(test_from_ingress.ingress("a", rule)).routes["shop"][0].is_plain
    assert build.found(build.serve([build.gateway()], [build.route()]), "shop/").is_plain


def test_no_route_and_no_table_are_not_plain() -> None:
    assert router_of().decide_plain(HTTP, "web", "/", "GET", "") is None
    assert router_of(ROUTE).decide_plain(Entrance("http", 81, 81), "web", "/", "GET", "") is None
