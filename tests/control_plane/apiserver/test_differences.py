"""Balsa warns where it accepts more than Kubernetes, and follows the answers that changed in 1.37."""

import pytest

from control_plane.api import differences
from control_plane.apiserver import difference_events
from tests.control_plane.apiserver import tolerated
from tests.control_plane.apiserver.local import Local
from tests.waiting import until

CORE = "/api/v1/namespaces/default"
CLASSES = "/apis/storage.k8s.io/v1/storageclasses"
MERGE = {"Content-Type": "application/merge-patch+json"}
POD_SPEC = {"containers": [{"name": "c", "image": "i"}]}


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    with Local(tmp_path_factory.mktemp("differences")) as local:
        yield local


def warning_of(answer):
    assert answer.status < 300, answer.body
    return "\n".join(warning for warning in answer.warnings if "Kubernetes" in warning)


def recorded_events(api):
    return api.request("GET", f"{CORE}/events?fieldSelector=reason={differences.REASON}").body["items"]


def messages_about(api, obj):
    uid = obj["metadata"]["uid"]
    return [event["message"] for event in recorded_events(api) if event["involvedObject"]["uid"] == uid]


@pytest.mark.parametrize("words", tolerated.CASES)
def test_a_tolerated_patch_gets_an_event(api, words):
    patched = tolerated.send(api, tolerated.CASES[words]).body
    (message,) = until(lambda: messages_about(api, patched))
    assert words in message


def test_repeats_dry_runs_and_refusals_add_no_event(api):
    endpoints = {"metadata": {"generateName": "local-"}, "subsets": [{"addresses": [{"ip": "127.0.0.1"}]}]}
    created = api.create(f"{CORE}/endpoints", endpoints)
    path = f"{CORE}/endpoints/{created['metadata']['name']}"
    assert warning_of(api.request("PUT", path, created))
    assert warning_of(api.request("PATCH", f"{path}?dryRun=All", {"apiVersion": None}, MERGE))
    assert warning_of(api.request("DELETE", path, {"dryRun": ["All"], "preconditions": {"uid": ""}}))
    assert api.request("PATCH", path, {"apiVersion": None, "subsets": [{}]}, MERGE).status == 422
    later = api.create(f"{CORE}/endpoints", endpoints)
    expected = until(lambda: messages_about(api, later))
    assert messages_about(api, created) == expected


def test_an_event_quotes_no_value_of_a_custom_object():
    verdict = "Balsa accepts this, but Kubernetes refuses it"
    warning = f'spec.key: Invalid value: "c2Vj+mV0": failed rule: size(self) > 0; {verdict}'
    assert difference_events._without_values(warning) == f"spec.key: {verdict}"


@pytest.mark.parametrize("words", tolerated.CASES)
def test_a_tolerated_patch_gets_a_warning(api, words):
    assert words in warning_of(tolerated.send(api, tolerated.CASES[words]))


@pytest.mark.parametrize(
    ("name", "patch"),
    [
        ("Unicode escapes", [{"op": "add", "path": "/data/a", "value": "x&y"}]),
        (
            "last ordered item",
            {
                "secrets": [{"name": "b"}, {"name": "a", "$patch": "delete"}],
                "$setElementOrder/secrets": [{"name": "b"}],
            },
        ),
        ("loopback range", {"subsets": [{"addresses": [{"ip": "127.1.0.2", "targetRef": {"kind": "Pod"}}]}]}),
        ("not a number", {"metadata": {"labels": {"a": "b"}}}),
    ],
)
def test_an_ordinary_patch_gets_no_warning(api, name, patch):
    assert not warning_of(tolerated.send(api, tolerated.CASES[name]._replace(patch=patch)))


def test_selecting_replica_sets_by_replicas_gets_a_warning(api):
    answer = api.request("GET", "/apis/apps/v1/replicasets?fieldSelector=status.replicas=0")
    assert "status.replicas" in warning_of(answer)


def test_updating_a_node_with_no_swap_capacity_gets_a_warning(api):
    api.create("/api/v1/nodes", {"metadata": {"name": "n"}})
    api.patch("/api/v1/nodes/n/status", {"status": {"nodeInfo": {"swap": {"capacity": 0}}}})
    assert "swap" in warning_of(
        api.request("PATCH", "/api/v1/nodes/n", {"spec": {"unschedulable": True}}, MERGE)
    )


def test_a_template_without_an_image_reference_gets_a_warning(api):
    template = {"spec": POD_SPEC | {"volumes": [{"name": "v", "image": {}}]}}
    answer = api.request("POST", f"{CORE}/podtemplates", {"metadata": {"name": "t"}, "template": template})
    assert "no reference" in warning_of(answer)


@pytest.mark.parametrize(("stored", "count"), [(["v1"], 0), (["v1", "v2"], 1)])
def test_deleting_a_definition_that_needs_conversion_gets_a_warning(stored, count):
    definition = {"spec": {"conversion": {"strategy": "Webhook"}}, "status": {"storedVersions": stored}}
    assert len(list(differences.in_deleted_definition(definition))) == count


def test_only_the_newest_default_class_is_marked(api):
    default = {"labels": {"mine": ""}, "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    for name in "acb":
        api.create(CLASSES, {"metadata": {"name": name, **default}, "provisioner": "a.io/b"})
        api.wait(2)
    accept = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
    rows = api.get(f"{CLASSES}?labelSelector=mine", headers=accept)["rows"]
    assert [row["cells"][0] for row in rows] == ["a", "b (default)", "c"]


def test_an_access_review_without_attributes_is_refused_at_its_spec(api):
    answer = api.request("POST", "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", {"spec": {}})
    assert [cause["field"] for cause in answer.body["details"]["causes"]] == ["spec"]


def test_an_overfull_budget_is_named_as_the_cause(api):
    budgets = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
    api.request("POST", f"{CORE}/serviceaccounts", {"metadata": {"name": "default"}})
    api.create(f"{CORE}/pods", {"metadata": {"name": "p"}, "spec": POD_SPEC})
    api.patch(f"{CORE}/pods/p/status", {"status": {"phase": "Running"}})
    api.create(budgets, {"metadata": {"name": "b"}, "spec": {"selector": {}}})
    disrupted = {f"p{number}": "2026-01-01T00:00:00Z" for number in range(2001)}
    api.patch(f"{budgets}/b/status", {"status": {"observedGeneration": 1, "disruptedPods": disrupted}})
    answer = api.request("POST", f"{CORE}/pods/p/eviction", {"metadata": {"name": "p"}})
    assert "too many pending evictions" in answer.body["details"]["causes"][0]["message"]


def test_an_update_with_another_uid_names_the_key(api):
    api.create(f"{CORE}/configmaps", {"metadata": {"name": "m"}})
    answer = api.request("PUT", f"{CORE}/configmaps/m", {"metadata": {"name": "m", "uid": "other"}})
    assert (
        "StorageError: invalid object, Code: 4, Key: /registry/configmaps/default/m,"
        in answer.body["message"]
    )
