"""With `--strict`, a field that the emulated release does not know is an unknown field."""

import pytest

from tests.control_plane.apiserver.local import Local

pytestmark = pytest.mark.costly

PODS = "/api/v1/namespaces/default/pods"
DRIVERS = "/apis/storage.k8s.io/v1/csidrivers"
OLDER = ("--emulated-version=1.34", "--disable-admission-plugins=ServiceAccount")
SPEC = {"containers": [{"name": "c", "image": "i"}], "schedulingGroup": {"podGroupName": "g"}}
POD = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": SPEC}


def test_a_newer_field_is_refused_or_dropped_as_the_request_asks(tmp_path):
    with Local(tmp_path, *OLDER, "--strict") as api:
        refusal = api.request("POST", f"{PODS}?fieldValidation=Strict", POD)
        assert refusal.status == 400
        assert refusal.body["message"].endswith('strict decoding error: unknown field "spec.schedulingGroup"')

        apply = {"Content-Type": "application/apply-patch+yaml"}
        refusal = api.request("PATCH", f"{PODS}/a?fieldManager=m", POD, apply)
        assert refusal.body["message"].endswith(".spec.schedulingGroup: field not declared in schema")

        created = api.request("POST", PODS, POD)
        assert "schedulingGroup" not in created.body["spec"]
        assert "spec.schedulingGroup" in created.warnings[0]


@pytest.mark.parametrize("flags", [OLDER, (OLDER[1], "--strict")])
def test_the_field_is_known_unless_an_older_release_is_strict(tmp_path, flags):
    with Local(tmp_path, *flags) as api:
        api.create(f"{PODS}?fieldValidation=Strict", POD)


def test_a_stored_object_keeps_its_newer_field(tmp_path):
    with Local(tmp_path) as api:
        spec = {"tokenRequests": [{"audience": "a"}], "serviceAccountTokenInSecrets": True}
        stored = api.create(DRIVERS, {"metadata": {"name": "a"}, "spec": spec})
        api.flags = (*OLDER, "--strict")
        api.restart()
        stored["metadata"]["labels"] = {"a": "b"}
        updated = api.request("PUT", f"{DRIVERS}/a?fieldValidation=Strict", stored)
        assert updated.status == 200, updated.raw
        assert updated.body["spec"] == stored["spec"]
        copy = {"metadata": {"name": "b"}, "spec": spec}
        assert api.request("POST", f"{DRIVERS}?fieldValidation=Strict", copy).status == 400
