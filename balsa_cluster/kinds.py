"""API discovery: resolves `deploy`, `Deployment` or `deployments.apps` to the URL path of that resource."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from urllib.parse import quote

from balsa_cluster.api import Api, Object
from balsa_cluster.errors import BalsaError

DISCOVERY = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
APPEARS_WITHIN_S = 10.0  # a kind whose definition was just created may take this long to be served
PAUSE_S = 0.05


@dataclass(frozen=True, slots=True)
class Kind:
    group: str
    version: str
    resource: str
    name: str  # "Deployment"
    names: frozenset[str]  # all names that the kind goes by, in lower case
    namespaced: bool

    def path(self, namespace: str = "", name: str = "") -> str:
        root = f"/apis/{self.group}/{self.version}" if self.group else f"/api/{self.version}"
        within = f"/namespaces/{namespace}" if self.namespaced and namespace else ""
        return f"{root}{within}/{self.resource}" + (f"/{quote(name, safe=':')}" if name else "")


class Kinds:
    def __init__(self, api: Api) -> None:
        self.api = api
        self._known: list[Kind] = []

    def called(self, text: str) -> Kind:
        """Find a kind by its plural, singular, kind or short name, followed by its group if the name is ambiguous.
        Raises BalsaError.
        """
        name, _, group = text.lower().partition(".")
        return self._find(
            lambda kind: name in kind.names and kind.group.startswith(group),
            f"the cluster has no kind {text!r}",
        )

    def of(self, document: Object) -> Kind:
        """Return the kind of a manifest. Raises BalsaError."""
        version, name = str(document.get("apiVersion", "")), str(document.get("kind", ""))
        group, _, version = version.rpartition("/")
        return self._find(
            lambda kind: (kind.group, kind.version, kind.name) == (group, version, name),
            f"the cluster has no kind {name!r} in {document.get('apiVersion')!r}",
        )

    def _find(self, fits: Callable[[Kind], bool], complaint: str) -> Kind:
        deadline = time.monotonic() + APPEARS_WITHIN_S
        while True:
            for kind in self._known:
                if fits(kind):
                    return kind
            if time.monotonic() > deadline:
                raise BalsaError(complaint)
            fresh = list(self._discover())
            if fresh == self._known:
                time.sleep(PAUSE_S)
            self._known = fresh

    def _discover(self) -> Iterator[Kind]:
        """Yield the kinds that the API's discovery lists, with the preferred version of each group first."""
        for root in ("/api", "/apis"):
            for group in self.api.get(root, DISCOVERY).get("items", ()):
                for version in group["versions"]:
                    for resource in version.get("resources", ()):
                        yield _kind(group["metadata"].get("name", ""), version["version"], resource)


def _kind(group: str, version: str, resource: Object) -> Kind:
    name = resource["responseKind"]["kind"]
    names = {resource["resource"], resource.get("singularResource"), name, *resource.get("shortNames", ())}
    return Kind(
        group,
        version,
        resource["resource"],
        name,
        frozenset(each.lower() for each in names if each),
        resource["scope"] == "Namespaced",
    )
