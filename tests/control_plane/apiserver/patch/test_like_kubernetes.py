"""Rare patches and applies have the result that they have in Kubernetes, or get a warning."""

import json

import pytest

from balsa_control_plane.apiserver.patch.apply.last_applied import ANNOTATION
from tests.control_plane.apiserver.crd import samples
from tests.control_plane.apiserver.local import Local

CORE = "/api/v1/namespaces/default"
MERGE = {"Content-Type": "application/merge-patch+json"}
POD_SPEC = {"containers": [{"name": "c", "image": "i"}]}


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    with Local(tmp_path_factory.mktemp("patches")) as local:
        yield local


def apply(api, path, config, manager="kubectl"):
    headers = {"Content-Type": "application/apply-patch+yaml"}
    answer = api.request("PATCH", f"{path}?fieldManager={manager}", config, headers)
    assert answer.status < 300, answer.body
    return answer


def apply_client_side(api, name, version):
    config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"a": "1"}}
    annotations = {ANNOTATION: json.dumps(config | {"apiVersion": version})}
    api.create(f"{CORE}/configmaps", config | {"metadata": {"name": name, "annotations": annotations}})
    return config


def test_the_last_applied_annotation_leaves_out_null_annotations(api):
    config = apply_client_side(api, "nulled", "v1")
    answer = apply(
        api, f"{CORE}/configmaps/nulled", config | {"metadata": {"name": "nulled", "annotations": None}}
    )
    assert json.loads(answer.body["metadata"]["annotations"][ANNOTATION]) == config


@pytest.mark.parametrize(("operation", "left"), [("Update", {}), ("Apply", {"free": {"b": 1}})])
def test_only_another_applier_keeps_a_dropped_free_form_map(api, operation, left):
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    definition = samples.with_schema(schema, scope="Cluster")
    api.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    collection = f"/apis/{definition['spec']['group']}/v1/crontabs"
    api.until(lambda: api.request("GET", collection).status == 200)
    path = f"{collection}/a"
    apply(api, path, samples.cron_tab(definition, free={}))
    first, second = api.patch(path, {"spec": {"free": {"b": 1}}})["metadata"]["managedFields"]
    # As an applier, the second manager is one of an earlier release: it owns the member, but not the map.
    api.patch(path, {"metadata": {"managedFields": [first, second | {"operation": operation}]}})
    config = samples.cron_tab(definition)
    assert apply(api, path, config).body["spec"] == config["spec"] | left


def test_an_empty_list_in_an_ephemeral_container_is_not_reported_as_a_change(api):
    api.create(f"{CORE}/serviceaccounts", {"metadata": {"name": "a"}})
    api.create(f"{CORE}/pods", {"metadata": {"name": "a"}, "spec": POD_SPEC | {"serviceAccountName": "a"}})
    pod = api.patch(
        f"{CORE}/pods/a/ephemeralcontainers", {"spec": {"ephemeralContainers": [{"name": "e", "image": "i"}]}}
    )
    pod["spec"]["ephemeralContainers"][0]["ports"] = []
    causes = api.request("PUT", f"{CORE}/pods/a", pod).body["details"]["causes"]
    assert [cause["field"] for cause in causes] == ["spec.ephemeralContainers[0].ports"]
