"""Times the requests with which the dashboard's views get their data. The driver `dashboard` times the drawing."""

import time
from typing import Any

import aiohttp
import uvloop

from balsa_tools.dashboard.server import KEY_HEADER
from bench.cluster.dashboard import LINK, announced
from bench.cluster.waits.commands import Shell, Wait, program

# Each view's path, and the body of a POST. The views Cluster, Services and Processes need only the feed.
_REQUESTS: dict[str, tuple[str, dict[str, Any] | None]] = {
    "Overview": ("applications", None),
    "Resources": ("k8s/api/v1/pods?limit=500", None),
    "Timeline": ("changes?since=0&from=1&at={now_ms}", None),
    "Timeline, past rows": ("rows?at={now_ms}", None),
    "Raft": ("raft", None),
    "Store, keys": ("store/keys", {}),
    "Store, newest keys": ("store/keys", {"order": "revision"}),
    "Store, search": ("store/keys", {"contains": "999"}),
    "Store, history": ("store/history", {"key": "/hot", "limit": 50}),
    "Store, clients": ("store/clients", {}),
    "Store, faults": ("store/faults", {}),
    "panel, why": ("why?kind=deployments&ns=default&name=app-0", None),
    "panel, reach": ("reach?ns=default&name=app-0", None),
    "panel, events": ("k8s/api/v1/namespaces/default/events?fieldSelector=involvedObject.name=app-0", None),
    "panel, history": ("history?kind=configmaps&ns=default&name=hot", None),
    "panel, past object": ("past?kind=configmaps&ns=default&name=hot&at={now_ms}", None),
    "panel, process log": ("log/store-1", None),
}
_ACCEPT = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json"
_TIMEOUT_S = 120.0


def measure(shell: Shell) -> dict[str, Wait]:
    began_s = time.monotonic()
    with announced([program(), "dashboard", "--no-open", "--http"], LINK, **shell.environment) as link:
        started = Wait(time.monotonic() - began_s)
        return {"balsa dashboard": started, **uvloop.run(_ask_all(link))}


async def _ask_all(link: str) -> dict[str, Wait]:
    address, _, code = link.partition("#login=")
    async with aiohttp.ClientSession(
        address,
        headers={"Origin": address.rstrip("/"), "Accept": _ACCEPT},
        cookie_jar=aiohttp.CookieJar(unsafe=True),  # It would otherwise ignore the cookie of an IP address.
        timeout=aiohttp.ClientTimeout(_TIMEOUT_S),
    ) as session:
        key = (await (await session.post("login", json={"code": code})).json())["key"]
        session.headers[KEY_HEADER] = key
        waits = {"dashboard: feed": await _read_feed(session, key)}
        for view, (path, body) in _REQUESTS.items():
            waits[f"dashboard: {view}"] = await _ask(session, path, body)
        return waits


async def _read_feed(session: aiohttp.ClientSession, key: str) -> Wait:
    """Time the feed until the first pods have arrived."""
    began_s = time.monotonic()
    async with session.ws_connect("feed", max_msg_size=0) as socket:
        await socket.send_json({"key": key})
        while '"pods"' not in (message := await socket.receive_str(timeout=_TIMEOUT_S)) or (
            "app-0" not in message
        ):
            pass
        return Wait(time.monotonic() - began_s)


async def _ask(session: aiohttp.ClientSession, path: str, body: dict[str, Any] | None) -> Wait:
    began_s = time.monotonic()
    method = "GET" if body is None else "POST"
    async with session.request(method, path.format(now_ms=time.time_ns() // 10**6), json=body) as response:
        text = await response.text()
    return Wait(
        time.monotonic() - began_s, failure=None if response.ok else f"HTTP {response.status}: {text}"
    )
