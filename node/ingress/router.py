"""From a request to what is done with it: the answer, or where it goes and with which head."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial

from node.ingress.proxy.client_side import Answer, Entrance
from node.ingress.proxy.exchange import Forward
from node.ingress.proxy.message import Request
from node.ingress.routes import Asked, Destination, HeaderChanges, NewPath, Redirect, Route, Table, path_of
from node.proxy.balancer import Balancer

ANSWER_TIMEOUT_S = 300.0
WELL_KNOWN = {"http": 80, "https": 443}


class Router:
    def __init__(self, balancer: Callable[[Destination], Balancer], chance: Callable[[], float]) -> None:
        """`chance`: from 0 to 1, chooses among destinations with weights."""
        self.tables: Mapping[int, Table] = {}  # by the port that routes name
        self._balancer = balancer
        self._chance = chance

    def decide(self, request: Request, entrance: Entrance, told: bytes) -> Forward | Answer:
        """`told`: header lines that tell the server of the client."""
        target = request.target.decode("utf-8", "surrogateescape")
        path, _, query = target.partition("?")
        asked = Asked(
            request.host, path_of(path), request.method.decode(), partial(header_of, request.lines), query
        )
        table = self.tables.get(entrance.listener)
        route = table.find(asked) if table is not None else None
        if route is None:
            return Answer(404, f"no rule routes {entrance.scheme}://{request.host}{asked.path} to a service")
        if route.refusal is not None:
            return Answer(*route.refusal)
        if route.redirect is not None:
            return _redirected(route, route.redirect, asked, entrance)
        destination = _chosen(route.destinations, self._chance)
        if destination is None:
            return Answer(500, f"{route.about} has no backend for this request")
        if destination.refusal is not None:
            return Answer(*destination.refusal)
        return self._forward(request, route, destination, path, told)

    def has_host(self, name: str) -> bool:
        """Whether any route is for this host in particular."""
        return any(table.has_host(name) for table in self.tables.values())

    def _forward(
        self, request: Request, route: Route, destination: Destination, path: str, told: bytes
    ) -> Forward:
        changes, lines = route.changes, request.lines
        authority, target = request.authority, request.target
        if changes.host:
            authority = changes.host.encode()
        if changes.path is not None:
            new = renamed(path, route, changes.path).encode("utf-8", "surrogateescape")
            target = new + target[len(target.partition(b"?")[0]) :]
        if changes.request:
            lines = changed(lines, changes.request)
        answer_changes = [changes.response] if changes.response else []
        if destination.changes is not None:
            lines = changed(lines, destination.changes.request)
            answer_changes.append(destination.changes.response)
        head = b"%b %b HTTP/1.1\r\nHost: %b\r\n%bX-Forwarded-Host: %b\r\n" % (
            request.method, target, authority, told, request.authority,
        )  # fmt: skip
        if lines:
            head += b"\r\n".join(lines) + b"\r\n"
        if request.upgrade:
            head += b"Connection: Upgrade\r\nUpgrade: " + request.upgrade + b"\r\n"
        return Forward(
            self._balancer(destination),
            head,
            route.timeout_s or ANSWER_TIMEOUT_S,
            f"service {destination.namespace}/{destination.name}",
            partial(_all_changed, answer_changes) if answer_changes else None,
            self._copies(changes.mirrors, head) if changes.mirrors and not request.upgrade else (),
            destination.http2,
        )

    def _copies(self, mirrors: Sequence[Destination], head: bytes) -> tuple[Forward, ...]:
        return tuple(
            Forward(self._balancer(each), head, ANSWER_TIMEOUT_S, f"service {each.namespace}/{each.name}")
            for each in mirrors
            if each.refusal is None
        )


def header_of(lines: Sequence[bytes], name: str) -> str | None:
    """`name` in lower case. The values of repeated headers are one list."""
    wanted = name.encode() + b":"
    found = [line[len(wanted) :].strip() for line in lines if line[: len(wanted)].lower() == wanted]
    return b",".join(found).decode("latin-1") if found else None


def changed(lines: list[bytes], changes: HeaderChanges) -> list[bytes]:
    gone = changes.remove | {name.lower() for name, _ in changes.put}
    kept = [line for line in lines if line.partition(b":")[0].lower().decode() not in gone] if gone else lines
    return [*kept, *(f"{name}: {value}".encode() for name, value in (*changes.put, *changes.add))]


def _all_changed(all_changes: list[HeaderChanges], lines: list[bytes]) -> list[bytes]:
    for each in all_changes:
        lines = changed(lines, each)
    return lines


def _chosen(destinations: Sequence[Destination], chance: Callable[[], float]) -> Destination | None:
    """By weight."""
    if len(destinations) == 1:
        return destinations[0] if destinations[0].weight else None
    at = chance() * sum(each.weight for each in destinations)
    for each in destinations:
        at -= each.weight
        if at < 0:
            return each
    return None


def renamed(path: str, route: Route, new: NewPath) -> str:
    """A prefix ends between two elements: /old/a becomes /new/a, and /old becomes /new."""
    if not new.of_prefix:
        return new.text
    return new.text.rstrip("/") + path[len(route.path.rstrip("/")) :] or "/"


def _redirected(route: Route, redirect: Redirect, asked: Asked, entrance: Entrance) -> Answer:
    """Its port is one that routes name, which this machine may have elsewhere."""
    scheme = redirect.scheme or entrance.scheme
    listener = redirect.port or (WELL_KNOWN[scheme] if redirect.scheme else entrance.listener)
    port = entrance.at(listener)
    authority = redirect.host or asked.host
    if port != WELL_KNOWN[scheme]:
        authority = f"{authority}:{port}"
    path = renamed(asked.path, route, redirect.path) if redirect.path else asked.path
    query = f"?{asked.query}" if asked.query else ""
    location = f"{scheme}://{authority}{path}{query}".encode("utf-8", "surrogateescape")
    return Answer(redirect.status, "", b"Location: " + location + b"\r\n")
