"""Requests that Kubernetes refuses and Balsa accepts with a warning. The tests of peers check the refusals."""

from __future__ import annotations

from typing import Any, NamedTuple

from control_plane.api.meta import Object
from tests.control_plane.apiserver.preparation import Answer

_CORE, _APPS = "/api/v1/namespaces/default", "/apis/apps/v1/namespaces/default"
_LABELS = {"app": "web"}
_TEMPLATE = {"metadata": {"labels": _LABELS}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
_SECRET = {"name": "a"}


class Case(NamedTuple):
    collection: str
    obj: Object
    patch_type: str
    patch: Any


# Each key is a part of the warning.
CASES = {
    "removes apiVersion": Case(f"{_CORE}/configmaps", {}, "merge", {"apiVersion": None}),
    "Unicode escapes": Case(
        f"{_CORE}/configmaps",
        {"data": {"a": "x&y"}},
        "json",
        [{"op": "test", "path": "/data/a", "value": "x&y"}],
    ),
    "free-form field": Case(
        f"{_APPS}/controllerrevisions",
        {"revision": 1, "data": {"a": {"b": 1}}},
        "strategic-merge",
        {"data": {"a": {"b": 1}}},
    ),
    "deletes and orders": Case(
        f"{_CORE}/serviceaccounts",
        {"secrets": [_SECRET]},
        "strategic-merge",
        {"secrets": None, "$setElementOrder/secrets": [_SECRET]},
    ),
    "last ordered item": Case(
        f"{_CORE}/serviceaccounts",
        {"secrets": [_SECRET]},
        "strategic-merge",
        {"secrets": [_SECRET, {"$patch": "replace"}], "$setElementOrder/secrets": [_SECRET]},
    ),
    "loopback range": Case(
        f"{_CORE}/endpoints", {}, "merge", {"subsets": [{"addresses": [{"ip": "127.0.0.1"}]}]}
    ),
    "an endpoint": Case(
        "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices",
        {"addressType": "IPv6"},
        "merge",
        {"endpoints": [{"addresses": ["::1"]}]},
    ),
    "parameters": Case(
        "/apis/storage.k8s.io/v1/storageclasses", {"provisioner": "a.io/b"}, "merge", {"parameters": {}}
    ),
    "`binaryData: {}`": Case(f"{_CORE}/configmaps", {"immutable": True}, "merge", {"binaryData": {}}),
    "`data: {}`": Case(f"{_CORE}/secrets", {"immutable": True}, "merge", {"data": {}}),
    "zero time": Case(
        f"{_CORE}/configmaps", {}, "merge", {"metadata": {"deletionTimestamp": "0001-01-01T00:00:00Z"}}
    ),
    "whole pod": Case(
        f"{_CORE}/podtemplates",
        {"template": _TEMPLATE},
        "merge",
        {"template": {"spec": {"resources": {"claims": []}}}},
    ),
    "outside the range": Case(
        f"{_CORE}/services",
        {"spec": {"type": "LoadBalancer", "allocateLoadBalancerNodePorts": False, "ports": [{"port": 1}]}},
        "merge",
        {"spec": {"ports": [{"port": 1, "nodePort": 80}]}},
    ),
    "not a number": Case(
        f"{_APPS}/daemonsets",
        {"spec": {"selector": {"matchLabels": _LABELS}, "template": _TEMPLATE}},
        "merge",
        {"metadata": {"annotations": {"deprecated.daemonset.template.generation": "x"}}},
    ),
}


def send(api: Any, case: Case) -> Answer:
    made = api.create(case.collection, {"metadata": {"generateName": "tolerated-"}, **case.obj})
    path = f"{case.collection}/{made['metadata']['name']}"
    answer = api.request(
        "PATCH", path, case.patch, {"Content-Type": f"application/{case.patch_type}-patch+json"}
    )
    api.request("DELETE", path)
    return answer
