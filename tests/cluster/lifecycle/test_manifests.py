"""The manifests of a cluster file: what is sent, and which refusals are waited out."""

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from balsa_launcher.errors import ClusterError
from balsa_launcher.lifecycle.contents import manifests, objects

CORE = {"resources": [{"kind": "ConfigMap", "name": "configmaps", "namespaced": True}]}


def test_an_exported_object_loses_what_belongs_to_its_former_cluster(tmp_path):
    metadata = {"name": "a", "uid": "u", "resourceVersion": "5", "managedFields": [], "labels": {"a": "b"}}
    (tmp_path / "a.json").write_text(
        json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    )
    (found,) = manifests.read([tmp_path])
    assert found.content["metadata"] == {"name": "a", "labels": {"a": "b"}}


def test_a_hook_without_a_fixed_name_is_left_out():
    text = b"{apiVersion: v1, kind: Pod, metadata: {generateName: a-}}"
    text += b"\n---\n{apiVersion: v1, kind: Pod, metadata: {name: b}}"
    (found,) = manifests.of_release(Path("chart"), text, "shop")
    assert found.content["metadata"] == {"name": "b", "namespace": "shop"}


def test_a_long_error_keeps_its_object_and_its_reason():
    message = str(objects.Refusal(500, f"job/a: {'x' * 3000}: field is immutable"))
    assert (message[:6], message[-9:], len(message)) == ("job/a:", "immutable", 403)


@pytest.mark.parametrize(
    ("version", "kind", "is_tried_again"),
    [
        ("v1", "ConfigMap", False),  # its namespace is missing
        ("v1", "Configmap", False),
        ("apps/v1beta1", "Deployment", False),
        ("apps/v1", "Deployment", True),  # discovery did not answer
        ("example.com/v1", "Widget", True),
    ],
)
def test_only_what_may_still_come_is_waited_for(monkeypatch, version, kind, is_tried_again):
    refusal = b'{"message": "namespaces \\"shop\\" not found", "details": {"kind": "namespaces"}}'
    answers = {"/api/v1": (200, json.dumps(CORE).encode())}
    monkeypatch.setattr(
        objects.client, "request", lambda _, url, *__, **___: answers.get(url, (404, refusal))
    )
    client = SimpleNamespace(spec=SimpleNamespace(server=lambda: ""), api_context=None, kept_connections=dict)
    content = {"apiVersion": version, "kind": kind, "metadata": {"name": "a", "namespace": "shop"}}
    tries = iter([None])
    with pytest.raises(StopIteration if is_tried_again else ClusterError):
        manifests.apply(client, [manifests.Manifest(Path("a.yaml"), content)], lambda _: next(tries))


def test_a_custom_kind_named_namespace_does_not_go_before_its_definition(tmp_path):
    listed = [("bus.example.com/v1", "Namespace"), ("apiextensions.k8s.io/v1", "CustomResourceDefinition")]
    texts = (f"{{apiVersion: {version}, kind: {kind}, metadata: {{name: a}}}}" for version, kind in listed)
    (file := tmp_path / "a.yaml").write_text("\n---\n".join(texts))
    assert [manifest.content["kind"] for manifest in manifests.read([file])] == [
        kind for _, kind in reversed(listed)
    ]


@pytest.mark.parametrize("words", ["failed to create typed patch object", "failed to convert new object"])
def test_a_mistake_in_a_manifest_is_not_waited_out(words):
    assert (
        objects.Refusal(500, f"configmap/a: {words} (/a; /v1, Kind=ConfigMap)").status not in objects.PASSING
    )
