"""Emptying a node before it goes: which pods have to leave, and what happens when they may not."""

from __future__ import annotations

import io
import time
from collections.abc import Mapping
from typing import Any

import pytest

from cluster.errors import ClusterError
from cluster.lifecycle import node_removal
from cluster.lifecycle.progress import Progress

NODE = "/api/v1/nodes/node-2"


def pod(name: str, owner: str = "ReplicaSet", annotations: Mapping[str, str] | None = None) -> dict[str, Any]:
    return {
        "metadata": {
            "name": name,
            "namespace": "shop",
            "ownerReferences": [{"kind": owner, "name": "x"}],
            "annotations": dict(annotations or {}),
        }
    }


class Api:
    """The part of an apiserver that is asked. Evicted pods are gone at once; `protected` ones are never evicted."""

    def __init__(
        self, pods: list[dict[str, Any]], protected: tuple[str, ...] = (), has_node: bool = True
    ) -> None:
        self.pods = {each["metadata"]["name"]: each for each in pods}
        self.protected = protected
        self.has_node = has_node
        self.unschedulable: list[bool | None] = []

    def api(self, path: str) -> tuple[Any, str]:
        assert path == "/api/v1/pods?fieldSelector=spec.nodeName%3Dnode-2"
        return {"items": list(self.pods.values())}, ""

    def change(self, method: str, path: str, body: Mapping[str, Any] | None = None) -> tuple[int, str]:
        if (method, path) == ("PATCH", NODE):
            assert body is not None
            self.unschedulable.append(body["spec"]["unschedulable"])
            return (200, "") if self.has_node else (404, "not found")
        assert method == "POST"
        name = path.removeprefix("/api/v1/namespaces/shop/pods/").removesuffix("/eviction")
        if name in self.protected:
            return 429, "its disruption budget needs it"
        del self.pods[name]
        return 201, ""


def drain(api: Api) -> bool:
    return node_removal._drain(api, "node-2", Progress(io.StringIO(), time.monotonic()))  # type: ignore[arg-type]


def test_all_pods_leave_but_those_that_belong_to_the_node() -> None:
    static = pod("static", "Node", {"kubernetes.io/config.mirror": "1"})
    api = Api([pod("web"), pod("db", "StatefulSet"), pod("agent", "DaemonSet"), static])
    assert drain(api)
    assert set(api.pods) == {"agent", "static"}
    assert api.unschedulable == [True]


def test_a_node_whose_pods_may_not_leave_is_used_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_removal, "DRAIN_TIMEOUT_S", 0.0)
    api = Api([pod("web"), pod("db")], protected=("db",))
    with pytest.raises(ClusterError, match=r"node-2 .* shop/db .*: its disruption budget needs it"):
        drain(api)
    assert api.unschedulable == [True, None]


def test_a_node_that_is_gone_has_nothing_to_leave() -> None:
    api = Api([pod("web")], has_node=False)
    assert not drain(api)
    assert set(api.pods) == {"web"}
