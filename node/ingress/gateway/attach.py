"""Which routes are attached to which listeners; and from that what the proxy serves, and what all objects are
told."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from certs.ca import KeyPair
from node.ingress.gateway import http_rules, listeners
from node.ingress.gateway.conditions import Condition
from node.ingress.gateway.http_rules import FindService
from node.ingress.gateway.listeners import FindPair, Listener
from node.ingress.gateway.references import GATEWAY, GROUP, Grants, Kind
from node.ingress.routes import Route, covers

Object = dict[str, Any]


@dataclass(frozen=True, slots=True)
class World:
    """What counts. `routes`: by kind. `labels`: of a namespace."""

    gateways: Sequence[Object]
    routes: Mapping[Kind, Sequence[Object]]
    grants: Grants
    pair: FindPair
    service: FindService
    labels: Callable[[str], Object]


@dataclass(frozen=True, slots=True)
class Parent:
    """A place where a route wants to be attached, and what became of it."""

    reference: Object
    conditions: tuple[Condition, ...]


@dataclass(slots=True)
class Served:
    """`ports`: with their schemes. `routes`: by port and host. `parents`: by the uid of a route."""

    listeners: list[Listener]
    ports: dict[int, str] = field(default_factory=dict)
    routes: dict[int, dict[str, list[Route]]] = field(
        default_factory=lambda: defaultdict(lambda: defaultdict(list))
    )
    pairs: dict[str, KeyPair] = field(default_factory=dict)
    parents: dict[str, list[Parent]] = field(default_factory=dict)


def read(world: World) -> Served:
    served = Served(listeners.read(world.gateways, world.grants, world.pair))
    for each in served.listeners:
        if each.works:
            served.ports[each.port] = each.scheme
            served.routes[each.port]
            for pair in each.pairs[:1]:
                served.pairs.setdefault(pattern(each.host), pair)
    for kind, routes in world.routes.items():
        for route in routes:
            served.parents[route["metadata"]["uid"]] = list(_attach(served, world, route, kind))
    return served


def _attach(served: Served, world: World, route: Object, kind: Kind) -> Iterator[Parent]:
    rules = http_rules.read(route, kind, world.grants, world.service)
    resolved = rules.resolved or Condition("ResolvedRefs", "ResolvedRefs")
    for reference in route["spec"].get("parentRefs") or ():
        of_gateway = _of_gateway(served.listeners, reference, route["metadata"]["namespace"])
        if of_gateway is None:
            continue  # another controller's
        found, refused = _fitting(of_gateway, reference, route, kind, world)
        accepted = rules.accepted or refused or Condition("Accepted", "Accepted")
        yield Parent(reference, (accepted, resolved))
        for listener, hosts in found if accepted.ok else ():
            listener.attached += 1
            if listener.works:
                others = _more_specific(listener, of_gateway)
                routes = [replace(each, other_hosts=others) for each in rules.routes]
                for host in hosts:
                    served.routes[listener.port][pattern(host)] += routes


def _more_specific(listener: Listener, of_gateway: Iterable[Listener]) -> tuple[str, ...]:
    """Return the hostnames that the Gateway's other listeners take away from this one (listener isolation)."""
    return tuple(
        each.host
        for each in of_gateway
        if each.port == listener.port and each.host != listener.host and covers(listener.host, each.host)
    )


def _of_gateway(
    all_listeners: Iterable[Listener], reference: Object, namespace: str
) -> list[Listener] | None:
    """None for a Gateway that is not ours, or no Gateway."""
    if Kind(reference.get("group", GROUP), reference.get("kind", "Gateway")) != GATEWAY:
        return None
    wanted = reference.get("namespace") or namespace, reference["name"]
    found = [
        each
        for each in all_listeners
        if (each.gateway["metadata"]["namespace"], each.gateway["metadata"]["name"]) == wanted
    ]
    return found or None


def _fitting(
    candidates: Sequence[Listener], reference: Object, route: Object, kind: Kind, world: World
) -> tuple[list[tuple[Listener, list[str]]], Condition | None]:
    """The listeners that take the route, with the hosts that both have; or why none does."""
    named = [
        each
        for each in candidates
        if reference.get("sectionName") in (None, "", each.name)
        and reference.get("port") in (None, each.port)
    ]
    if not named:
        return [], Condition("Accepted", "NoMatchingParent", False, "the Gateway has no such listener")
    allowed = [each for each in named if each.allows(kind, route["metadata"]["namespace"], world.labels)]
    if not allowed:
        text = "no listener allows routes of this kind and namespace"
        return [], Condition("Accepted", "NotAllowedByListeners", False, text)
    hosts = [each.lower() for each in route["spec"].get("hostnames") or ()]
    found = [(each, common) for each in allowed if (common := list(_common(each.host, hosts)))]
    if not found:
        text = "no listener has one of its hostnames"
        return [], Condition("Accepted", "NoMatchingListenerHostname", False, text)
    return found, None


def _common(listener: str, hosts: Sequence[str]) -> Iterator[str]:
    """Yield, for each host that matches the listener's, the more specific of the two."""
    if not hosts:
        yield listener
    for host in hosts:
        if covers(listener, host):
            yield host
        elif covers(host, listener):
            yield listener


def pattern(host: str) -> str:
    """As the table of routes has it: here, a star stands for any number of labels."""
    return f"*{host}" if host.startswith("*.") else host
