"""JSON has the nulls of kube-apiserver's, wherever the object comes from."""

import json

import pytest

from balsa_control_plane.api import nulls
from tests.control_plane.apiserver.local import Local

ROLES = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles"
CORE = "/api/v1/namespaces/default"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    with Local(tmp_path_factory.mktemp("nulls")) as local:
        yield local


@pytest.mark.parametrize(("name", "fields"), [("unset", {}), ("empty", {"rules": []})])
def test_a_list_without_items_is_null(api, name, fields):
    selected = f"{ROLES}?fieldSelector=metadata.name={name}"
    assert api.create(ROLES, {"metadata": {"name": name}, **fields})["rules"] is None
    assert api.get(f"{ROLES}/{name}")["rules"] is None
    assert api.get(selected)["items"][0]["rules"] is None
    assert api.get(f"{selected}&watch=1&timeoutSeconds=1")["object"]["rules"] is None


def test_a_condition_that_the_server_adds_has_its_unset_time(api):
    spec = {"schedulingGates": [{"name": "a.io/b"}], "containers": [{"name": "c", "image": "i"}]}
    api.request("POST", f"{CORE}/serviceaccounts", {"metadata": {"name": "default"}})
    pod = api.create(f"{CORE}/pods", {"metadata": {"name": "gated"}, "spec": spec})
    assert pod["status"]["conditions"][0]["lastProbeTime"] is None


def test_an_empty_list_in_place_of_a_null_is_no_new_generation(api):
    api.create(SLICES, {"metadata": {"name": "none"}, "addressType": "IPv4"})
    assert api.patch(f"{SLICES}/none", {"endpoints": []})["metadata"]["generation"] == 1


def test_an_event_that_an_earlier_release_stored_has_its_nulls_in_both_groups(api):
    metadata = {"name": "old", "namespace": "default"}
    event = {"apiVersion": "v1", "kind": "Event", "metadata": metadata, "reportingInstance": ""}
    api.run(api.store.put(b"/registry/events/default/old", json.dumps(event, separators=(",", ":")).encode()))
    api.restart()
    assert api.get(f"{CORE}/events")["items"][0]["lastTimestamp"] is None
    converted = api.get("/apis/events.k8s.io/v1/namespaces/default/events/old")
    assert converted["deprecatedLastTimestamp"] is None
    assert "reportingInstance" not in converted


def test_only_a_list_of_metadata_has_null_for_no_items(api):
    accept = {"Accept": "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"}
    assert api.get(f"{CORE}/limitranges")["items"] == []
    assert api.get(f"{CORE}/limitranges", headers=accept)["items"] is None


@pytest.mark.parametrize("kind", ["Role", "Condition"])
def test_a_custom_object_with_the_name_of_a_built_in_type_gets_no_null(kind):
    assert not nulls.fill({"apiVersion": "example.com/v1", "kind": kind, "rules": []})


def apply_role(api, name, manager, rules):
    role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": name}}
    headers = {"Content-Type": "application/apply-patch+yaml"}
    return api.request("PATCH", f"{ROLES}/{name}?fieldManager={manager}", role | {"rules": rules}, headers)


def test_an_empty_list_conflicts_with_the_items_of_another_manager(api):
    apply_role(api, "filled", "first", [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}])
    assert apply_role(api, "filled", "second", []).status == 409
