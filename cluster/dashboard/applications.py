"""The data of the dashboard's first page: the problems that `balsa why` finds in the applications, and
their URLs."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from cluster.cluster_spec import ClusterSpec
from cluster.state.urls import Urls
from cluster.why import fetch, namespaces
from cluster.why.cause import Cause
from cluster.why.world import World
from control_plane.api import meta

MAX_PODS = 3000  # with more pods the query is too costly, since it lists all objects
_MAX_URLS = 50


def document(whole: World, spec: ClusterSpec | None) -> dict[str, Any]:
    """Build the page's list of problems, remarks and URLs from the objects of all namespaces."""
    found = namespaces.explain_all(fetch.by_namespace(whole))
    links = list(_links(whole, Urls(spec, whole.all("ingressclasses")))) if spec else []
    return {"problems": list(_problems(found)), "remarks": list(found.facts), "urls": links[:_MAX_URLS]}


def _problems(cluster: Cause) -> Iterator[dict[str, Any]]:
    """Yield the cluster's problems as JSON. An active namespace is not listed itself; the problems in it are."""
    for each in cluster.because:
        kind, _, name = each.about.partition("/")
        is_place = kind == "namespace" and each.says.startswith("is active")
        for cause in each.because if is_place else [each]:
            yield {**cause.as_json(), "ns": name if is_place else "", "next": cause.next_steps()}


def _links(whole: World, urls: Urls) -> Iterator[dict[str, str]]:
    for kind, resource, find in (
        ("ingress", "ingresses", urls.of_ingress),
        ("service", "services", urls.of_service),
    ):
        for each in whole.all(resource):
            about = {"about": f"{kind}/{meta.name_of(each)}", "ns": meta.namespace_of(each)}
            yield from ({**about, "url": url} for url in dict.fromkeys(find(each)))
