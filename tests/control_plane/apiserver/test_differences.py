"""Balsa warns where it accepts more than Kubernetes, and follows the answers that changed in 1.37."""

import pytest

from control_plane.api import differences
from tests.control_plane.apiserver import tolerated
from tests.control_plane.apiserver.crd import samples
from tests.control_plane.apiserver.local import Local
from tests.support.waiting import until

CORE = "/api/v1/namespaces/default"
CLASSES = "/apis/storage.k8s.io/v1/storageclasses"
MERGE = {"Content-Type": "application/merge-patch+json"}
APPLY = {"Content-Type": "application/apply-patch+yaml"}
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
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


def test_a_warning_that_only_sounds_like_a_difference_adds_no_event(api):
    sent = {"metadata": {"generateName": "quoted-"}, "Kubernetes refuses this key": 1}
    answer = api.request("POST", f"{CORE}/secrets", sent)
    assert warning_of(answer)
    endpoints = {"metadata": {"generateName": "local-"}, "subsets": [{"addresses": [{"ip": "127.0.0.1"}]}]}
    later = api.create(f"{CORE}/endpoints", endpoints)
    until(lambda: messages_about(api, later))
    assert messages_about(api, answer.body) == []


@pytest.mark.parametrize(
    ("kind", "field", "value"),
    [
        (
            "Ruled",
            {"type": "string", "format": "byte", "x-kubernetes-validations": [{"rule": "size(self) > 0"}]},
            "c2Vj+mV0",
        ),
        ("Closed", {"type": "object", "additionalProperties": False}, {"c2Vj+mV0": 1}),
    ],
)
def test_an_event_quotes_no_value_of_a_custom_object(api, kind, field, value):
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"key": field}}}
    spec = {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"kind": kind, "plural": plural},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    definition = {"metadata": {"name": f"{plural}.example.com"}, "spec": spec}
    api.create(DEFINITIONS, definition)
    path = f"/apis/example.com/v1/namespaces/default/{plural}"
    until(lambda: api.request("GET", path).status == 200)
    sent = {"apiVersion": "example.com/v1", "kind": kind, "metadata": {"name": "one"}, "key": value}
    answer = api.request("POST", path, sent)
    assert "Invalid value" in warning_of(answer)
    (message,) = until(lambda: messages_about(api, answer.body))
    assert message.startswith("key: Balsa accepts this, but Kubernetes refuses it")
    assert "c2Vj+mV0" not in message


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
        ("`binaryData: {}`", {"data": {}}),
        ("outside the range", {"spec": {"ports": [{"port": 1, "nodePort": 30007}]}}),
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


@pytest.mark.parametrize("was_immutable", [False, True])
def test_replacing_a_secret_with_empty_data_warns_if_it_was_immutable(api, was_immutable):
    secret = api.create(f"{CORE}/secrets", {"metadata": {"generateName": "s"}, "immutable": was_immutable})
    answer = api.request(
        "PUT", f"{CORE}/secrets/{secret['metadata']['name']}", secret | {"immutable": True, "data": {}}
    )
    assert ("immutable" in warning_of(answer)) == was_immutable


@pytest.mark.parametrize(
    ("keys", "warns"),
    [({"Apiversion": "v9"}, True), ({"Apiversion": "v1"}, False), ({"Kind": "Pod", "kind": "Secret"}, False)],
)
def test_a_misspelled_type_key_warns_if_it_would_change_the_type(api, keys, warns):
    answer = api.request("POST", f"{CORE}/secrets", {"metadata": {"generateName": "s"}, **keys})
    assert ("reads the key" in warning_of(answer)) == warns


@pytest.mark.parametrize(("length", "warns"), [(1022, False), (1023, True)])
def test_applying_a_very_long_key_gets_a_warning(api, length, warns):
    config = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": "long"},
        "provisioner": "a.io/b",
        "parameters": {"k" * length: "v" * 2000},
    }
    answer = api.request("PATCH", f"{CLASSES}/long?fieldManager=m&dryRun=All", config, APPLY)
    assert ("a key of more than" in warning_of(answer)) == warns


def test_a_long_value_with_a_quoted_colon_is_not_a_long_key(api):
    data = {"config": "# A comment.\n" * 100 + 'listen: ":8080"\n'}
    config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "long"}, "data": data}
    assert not warning_of(api.request("PATCH", f"{CORE}/configmaps/long?fieldManager=m", config, APPLY))


def test_an_apply_keeps_a_manager_that_has_no_time(api):
    entry = {"manager": "old", "operation": "Apply", "apiVersion": "v1", "fieldsType": "FieldsV1"}
    entry["fieldsV1"] = {"f:data": {"f:a": {}}}
    api.create(f"{CORE}/configmaps", {"metadata": {"name": "timeless"}, "data": {"a": "1"}})
    path = f"{CORE}/configmaps/timeless"
    api.request("PATCH", path, {"metadata": {"managedFields": [entry]}}, MERGE)
    config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "timeless"}, "data": {"b": "2"}}
    answer = api.request("PATCH", f"{path}?fieldManager=new", config, APPLY)
    assert answer.status == 200, answer.body
    assert entry in answer.body["metadata"]["managedFields"]


@pytest.mark.parametrize(
    ("method", "path", "patch"),
    [
        ("GET", "/pods/a/nothing", None),
        ("PUT", "/pods", {}),
        ("PATCH", "/configmaps/details", [{"op": "remove", "path": "/nothing"}]),
    ],
)
def test_a_generic_refusal_has_empty_details(api, method, path, patch):
    api.request("POST", f"{CORE}/configmaps", {"metadata": {"name": "details"}})
    headers = {"Content-Type": "application/json-patch+json"} if patch else {}
    assert api.request(method, CORE + path, patch, headers).body["details"] == {}


@pytest.mark.parametrize(("junctor", "warns"), [("allOf", True), ("anyOf", False)])
def test_a_default_that_must_pass_an_untyped_format_gets_a_warning(api, junctor, warns):
    count = {"type": "integer", "default": 1, junctor: [{"format": "int32"}, {"minimum": 0}]}
    definition = samples.with_schema({"type": "object", "properties": {"count": count}})
    assert ("a default" in warning_of(api.request("POST", f"{DEFINITIONS}?dryRun=All", definition))) == warns


@pytest.mark.parametrize(
    ("address", "warns"), [("10.7.0.0", True), ("10.7.0.255", True), ("10.7.0.9", False)]
)
def test_a_cluster_ip_at_an_end_of_its_range_gets_a_warning(api, address, warns):
    added = {"metadata": {"generateName": "range"}, "spec": {"cidrs": ["10.7.0.0/24"]}}
    api.create("/apis/networking.k8s.io/v1/servicecidrs", added)
    api.wait(1)
    service = {"metadata": {"generateName": "s"}, "spec": {"clusterIP": address, "ports": [{"port": 1}]}}
    assert (address in warning_of(api.request("POST", f"{CORE}/services", service))) == warns


def restart_rule(action):
    rule = {"action": action, "exitCodes": {"operator": "In", "values": [7]}}
    return {"restartPolicy": "Never", "restartPolicyRules": [rule]}


@pytest.mark.parametrize(
    ("policy", "container", "exit_code", "warns"),
    [
        ("Never", {}, 1, True),
        ("OnFailure", {}, 0, True),
        ("OnFailure", {}, 1, False),
        ("Always", {}, 0, False),
        ("Always", restart_rule("Restart"), 1, True),
        ("Never", restart_rule("Restart"), 7, False),
        ("Never", restart_rule("RestartAllContainers"), 1, False),
    ],
)
def test_reviving_a_container_that_may_not_restart_gets_a_warning(api, policy, container, exit_code, warns):
    api.request("POST", f"{CORE}/serviceaccounts", {"metadata": {"name": "default"}})
    spec = {"restartPolicy": policy, "containers": [POD_SPEC["containers"][0] | container]}
    pod = api.create(f"{CORE}/pods", {"metadata": {"generateName": "p"}, "spec": spec})

    def report(state):
        patch = {"status": {"containerStatuses": [{"name": "c", "state": state}]}}
        return api.request("PATCH", f"{CORE}/pods/{pod['metadata']['name']}/status", patch, MERGE)

    report({"terminated": {"exitCode": exit_code}})
    assert ("no longer terminated" in warning_of(report({"running": {}}))) == warns


def test_changing_a_custom_scale_by_an_apply_gets_a_warning(api):
    definition = samples.with_schema(
        {"type": "object", "x-kubernetes-preserve-unknown-fields": True}, scope="Cluster"
    )
    paths = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
    definition["spec"]["versions"][0]["subresources"] = {"scale": paths}
    api.create(DEFINITIONS, definition)
    collection = f"/apis/{definition['spec']['group']}/v1/crontabs"
    api.until(lambda: api.request("GET", collection).status == 200)
    api.create(collection, {"metadata": {"name": "a"}, "spec": {"replicas": 1}})
    scale = {"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": {"name": "a"}}
    path = f"{collection}/a/scale?fieldManager=m&force=true"
    assert not warning_of(api.request("PATCH", path, scale | {"spec": {"replicas": 1}}, APPLY))
    assert "500" in warning_of(api.request("PATCH", path, scale | {"spec": {"replicas": 2}}, APPLY))


def test_reviewing_a_token_of_blanks_gets_a_warning(api):
    answer = api.request("POST", "/apis/authentication.k8s.io/v1/tokenreviews", {"spec": {"token": " "}})
    assert "system:anonymous" in warning_of(answer)


def test_the_unknown_fields_of_a_json_patch_are_sorted_except_inside_a_value(api):
    api.create(f"{CORE}/limitranges", {"metadata": {"name": "l"}})
    added = {"/z": 1, "/spec": {"y": 1, "x": 1}, "/b": 1}
    patch = [{"op": "add", "path": path, "value": value} for path, value in added.items()]
    answer = api.request(
        "PATCH", f"{CORE}/limitranges/l", patch, {"Content-Type": "application/json-patch+json"}
    )
    assert [warning.split('\\"')[1] for warning in answer.warnings] == ["b", "spec.y", "spec.x", "z"]


def test_validating_admission_sees_an_empty_list_that_is_stored_as_null(api):
    admission, roles = "/apis/admissionregistration.k8s.io/v1", "/apis/rbac.authorization.k8s.io/v1"
    roles += "/namespaces/default/roles"
    rule = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["roles"]}
    policy = {
        "matchConstraints": {"resourceRules": [rule | {"resourceNames": ["empty"]}]},
        "validations": [{"expression": "object.rules.all(rule, !('*' in rule.verbs))"}],
    }
    binding = {"policyName": "verbs", "validationActions": ["Deny"]}
    for plural, spec in (("policies", policy), ("policybindings", binding)):
        api.create(f"{admission}/validatingadmission{plural}", {"metadata": {"name": "verbs"}, "spec": spec})
    role = {"metadata": {"name": "empty"}, "rules": []}
    broad = role | {"rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["*"]}]}
    until(lambda: api.request("POST", f"{roles}?dryRun=All", broad).status == 422, "the policy applies")

    assert api.create(roles, role)["rules"] is None
    updated = api.request("PUT", f"{roles}/empty", role)
    assert updated.status == 200, updated.body
    assert updated.body["rules"] is None


@pytest.mark.parametrize(
    ("path", "named"),
    [
        ("events.k8s.io/v1/namespaces/default/events", {"kind": "Event"}),
        ("authorization.k8s.io/v1/subjectaccessreviews", {"group": "authorization.k8s.io"}),
    ],
)
def test_a_refusal_names_the_group_and_kind_as_kubernetes_does(api, path, named):
    details = api.request("POST", f"/apis/{path}", {}).body["details"]
    assert {key: details[key] for key in ("group", "kind") if key in details} == named
