"""Ingresses -> routes, certificates and what is wrong with them. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from control_plane.api.support import networking, table
from node.ingress.backends import external_backend, port_of, speaks_http2
from node.ingress.routes import Destination, Kind, Refusal, Route

Object = dict[str, Any]
FindService = Callable[[str, str], Object | None]


@dataclass(frozen=True, slots=True)
class Problem:
    """`reason`: of the event that tells of it."""

    reason: str
    text: str


@dataclass(slots=True)
class Served:
    """`secrets`: by host, the namespace and name of the Secret with its certificate, and `wanted_by` the
    Ingresses that want it. `problems`: by Ingress."""

    routes: dict[str, list[Route]] = field(default_factory=lambda: defaultdict(list))
    secrets: dict[str, tuple[str, str]] = field(default_factory=dict)
    wanted_by: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))
    problems: dict[str, list[Problem]] = field(default_factory=lambda: defaultdict(list))


def read(ingresses: Iterable[Object], service: FindService) -> Served:
    """The oldest first: it keeps what several want."""
    served = Served()
    for ingress in sorted(ingresses, key=_age):
        _read_one(ingress, service, served)
    return served


def _age(ingress: Object) -> tuple[str, str, str]:
    metadata = ingress["metadata"]
    return metadata.get("creationTimestamp") or "", metadata["namespace"], metadata["name"]


def _read_one(ingress: Object, service: FindService, served: Served) -> None:
    spec, metadata = ingress["spec"], ingress["metadata"]
    key = f"{metadata['namespace']}/{metadata['name']}"
    findings = table.find(
        networking.INGRESS, {"metadata": metadata}
    )  # a backend is reported where it is read
    served.problems[key] += [Problem(table.REASON, str(each)) for each in findings]
    reader = _Reader(f"ingress {key}", metadata["namespace"], _age(ingress), service, served.problems[key])
    if why := table.refusal(findings):
        reader.refusal = 501, f"ingress {key} is not served, because {why}"
    hosts = {rule.get("host") or "": rule for rule in spec.get("rules") or ()}
    for rule in spec.get("rules") or ():
        served.routes[rule.get("host") or ""] += reader.of_rule(rule)
    if spec.get("defaultBackend"):
        for host in {"", *hosts}:
            served.routes[host].append(reader.route(spec["defaultBackend"], "/", Kind.PREFIX, last=True))
    for tls in spec.get("tls") or ():
        if tls.get("secretName"):
            for host in tls.get("hosts") or [host for host in hosts if host]:
                secret = (metadata["namespace"], tls["secretName"])
                if served.secrets.setdefault(host, secret) == secret:
                    served.wanted_by[host].append(key)


@dataclass(slots=True)
class _Reader:
    about: str
    namespace: str
    age: tuple[str, str, str]
    service: FindService
    problems: list[Problem]
    refusal: Refusal | None = None  # of all its routes, which stay so that no wider one takes their requests

    def of_rule(self, rule: Object) -> Iterator[Route]:
        """`http` may be missing: then everything goes to the default backend."""
        for path in (rule.get("http") or {}).get("paths") or ():
            text, kind = _path(path.get("path") or "/", path.get("pathType"))
            yield self.route(path["backend"], text, kind)

    def route(self, backend: Object, path: str, kind: Kind, last: bool = False) -> Route:
        destination = self._destination(backend)
        return Route(
            self.about, path, kind, destinations=(destination,), refusal=self.refusal, age=self.age, last=last
        )

    def _destination(self, backend: Object) -> Destination:
        if resource := backend.get("resource"):
            name = f"{resource.get('kind')}/{resource.get('name')}"
            text = f"the backend {name} is no Service: this controller has no way to serve it"
            return Destination("", "", 0, refusal=self._problem(501, "UnsupportedBackend", text))
        wanted = backend["service"]
        port: int | str = wanted["port"].get("name") or wanted["port"].get("number") or 0
        refusal = self._missing(wanted["name"], port)
        found = self.service(self.namespace, wanted["name"])
        http2 = refusal is None and found is not None and speaks_http2(port_of(found, port) or {})
        return Destination(self.namespace, wanted["name"], port, refusal=refusal, http2=http2)

    def _missing(self, name: str, port: int | str) -> Refusal | None:
        found = self.service(self.namespace, name)
        if found is None:
            return self._problem(503, "ServiceNotFound", f"there is no service {self.namespace}/{name}")
        if port_of(found, port) is None and external_backend(found, port) is None:
            known = ", ".join(_shown(each) for each in found["spec"].get("ports") or ()) or "none"
            text = f"service {name} has no port {port}; it has {known}"
            return self._problem(503, "ServicePortNotFound", text)
        return None

    def _problem(self, status: int, reason: str, text: str) -> Refusal:
        if (problem := Problem(reason, text)) not in self.problems:
            self.problems.append(problem)
        return status, text


def _shown(port: Object) -> str:
    return f"{port['port']} ({port['name']})" if port.get("name") else str(port["port"])


def _path(path: str, path_type: str | None) -> tuple[str, Kind]:
    """Without a type that says how, a path is a prefix, and a star at its end says so once more."""
    if path_type == "Exact":
        return path, Kind.EXACT
    if path_type != "Prefix" and path.endswith("/*"):
        path = path[:-1]
    return path, Kind.PREFIX
