"""The manifests that a cluster file lists: read before the start, and applied after it by server-side apply."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote

import orjson
import yaml

from certs import yaml_text
from cluster import client
from cluster.client import ClusterClient
from cluster.cluster_file.description import Chart
from cluster.errors import ClusterError
from cluster.lifecycle import tools
from control_plane.api.resources import TABLE
from store.component.overload import Deadline

SUFFIXES = (".yaml", ".yml", ".json")  # as kubectl reads them from a directory
FIRST = ("Namespace", "CustomResourceDefinition")
QUERY = "fieldManager=balsa&force=true&fieldValidation=Strict"
# An object may need one before it to come to life: a definition, a service account, the pods of a webhook.
WAIT_S, POLL_S = 30.0, 0.1
PASSING = (404, 429, 500, 503, 504)
HOPELESS = 400  # this status replaces a 404 that waiting cannot cure
BUILT_IN_GROUPS = frozenset(group for group, _ in TABLE)
OF_AN_EXPORT = ("uid", "resourceVersion", "managedFields")  # they belong to the cluster that it came from


@dataclass(frozen=True, slots=True)
class Manifest:
    file: Path
    content: dict[str, Any]

    def __str__(self) -> str:
        return f"{self.content['kind']} {self.content['metadata']['name']} of {self.file}"


def read(paths: Iterable[Path]) -> list[Manifest]:
    """Read files and directories of manifests; namespaces and definitions come first. Raises ClusterError."""
    found: list[Manifest] = []
    for path in paths:
        if not (own := [each for file, text in _texts(path) for each in _manifests(file, text)]):
            raise ClusterError(f"{path} has no objects to apply")
        found += own
    return sorted(found, key=lambda each: each.content["kind"] not in FIRST)


def of_chart(chart: Chart) -> list[Manifest]:
    """Return what Helm would install. Raises ClusterError."""
    found = _manifests(Path(chart.source), tools.templated(chart))
    for each in found:
        each.content["metadata"]["namespace"] = each.content["metadata"].get("namespace") or chart.namespace
    return found


def _texts(path: Path) -> list[tuple[Path, bytes]]:
    if any((path / each).is_file() for each in tools.KUSTOMIZATIONS):
        return [(path, tools.kustomized(path))]
    if (path / "Chart.yaml").is_file():
        raise ClusterError(f"{path} is a chart; list it as `- chart: {path}`")
    if not path.is_dir():
        return [(path, path.read_bytes())]
    inside = sorted(each for each in path.iterdir() if each.suffix in SUFFIXES and not each.is_dir())
    return [(each, each.read_bytes()) for each in inside]


def _manifests(file: Path, text: bytes) -> list[Manifest]:
    try:
        documents = [each for each in yaml_text.load_all(text) if each is not None]
    except yaml.YAMLError as error:
        raise ClusterError(f"{file}: {error}") from error
    return [Manifest(file, each) for document in documents for each in _objects(document, file)]


def _objects(document: Any, file: Path) -> Iterator[dict[str, Any]]:
    match document:
        case {"apiVersion": str(version), "kind": str(kind), "items": list(items)} if kind.endswith("List"):
            typed = {"apiVersion": version, "kind": kind.removesuffix("List")}
            for each in items:  # a server leaves out the kind of the items
                yield from _objects(typed | each if isinstance(each, dict) else each, file)
        case {"apiVersion": str(), "kind": str(), "metadata": {"name": str(name)}} if name:
            own = {key: value for key, value in document["metadata"].items() if key not in OF_AN_EXPORT}
            yield document | {"metadata": own}
        case _:
            raise ClusterError(
                f"{file}: an object needs apiVersion, kind and metadata.name: {str(document)[:100]}"
            )


def apply(ask: ClusterClient, manifests: Iterable[Manifest], waiting: Callable[[str], None]) -> None:
    """Apply the manifests in order. Raises ClusterError for the first that is refused."""
    _send_all(ask, "PATCH", manifests, waiting)


def delete(ask: ClusterClient, manifests: Sequence[Manifest], waiting: Callable[[str], None]) -> None:
    """Delete the manifests' objects in reverse order, without waiting until they are gone. Raises ClusterError."""
    _send_all(ask, "DELETE", reversed(manifests), waiting)


def _send_all(
    client: ClusterClient, method: str, manifests: Iterable[Manifest], waiting: Callable[[str], None]
) -> None:
    discovery: dict[str, dict[str, Any]] = {}
    for manifest in manifests:
        deadline = Deadline(WAIT_S)
        while True:
            waiting(f"{manifest.content['kind']} {manifest.content['metadata']['name']}")
            status, why = _send(client, method, manifest.content, discovery)
            if not why:
                break
            if not (status in PASSING or "service account" in why) or deadline.has_passed():
                raise ClusterError(f"the cluster runs, but refused {manifest}: {why}")
            time.sleep(POLL_S)


def _send(
    api: ClusterClient, method: str, content: dict[str, Any], discovery: dict[str, dict[str, Any]]
) -> tuple[int, str]:
    """Apply or delete one object, and return the status and, if it is refused, the message. `discovery` caches
    resources by version and kind.
    """
    version, kind, metadata = content["apiVersion"], content["kind"], content["metadata"]
    base = f"/{'apis' if '/' in version else 'api'}/{quote(version)}"
    if kind not in discovery.get(version, ()):
        resources = (api.api(base)[0] or {}).get("resources", ())
        discovery[version] = {each["kind"]: each for each in resources if "/" not in each["name"]}
    if (resource := discovery[version].get(kind)) is None:
        status = HOPELESS if _is_never_served(version, discovery[version]) else 404
        return status, f'no matches for kind "{kind}" in version "{version}"'
    if resource["namespaced"]:
        base += f"/namespaces/{quote(str(metadata.get('namespace') or 'default'), safe='')}"
    url = f"{api.spec.server()}{base}/{resource['name']}/{quote(metadata['name'], safe='')}"
    headers = {"Content-Type": "application/apply-patch+yaml"}
    url, body = (f"{url}?{QUERY}", orjson.dumps(content)) if method == "PATCH" else (url, None)
    try:
        status, answer = client.request(method, url, api.api_context, body, headers)
        is_done = status < 400 or (method, status) == ("DELETE", 404)
        refusal = {} if is_done else orjson.loads(answer)
    except (*client.FAILURES, orjson.JSONDecodeError) as error:
        return 503, f"no answer ({error})"
    if status == 404 and (refusal.get("details") or {}).get("kind") == "namespaces":
        status = HOPELESS  # the manifests' own namespaces were applied first
    return status, "" if is_done else str(refusal.get("message") or status)


def _is_never_served(version: str, served: dict[str, Any]) -> bool:
    """Report whether a missing kind is one of a built-in group, which no definition adds to. Where discovery lists
    nothing for a version that exists, it has only failed to answer."""
    group, _, name = version.rpartition("/")
    return group in BUILT_IN_GROUPS and (bool(served) or (group, name) not in TABLE)
