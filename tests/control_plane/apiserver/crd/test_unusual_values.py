"""Unusual values of custom objects are refused as in Kubernetes, and similar ones are accepted."""

import json

import pytest

from tests.control_plane.apiserver.crd import samples
from tests.control_plane.apiserver.local import MERGE, Local

FREE = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
EMBEDDED = FREE | {"x-kubernetes-embedded-resource": True}
NULLABLE = {"type": "string", "nullable": True}
IMMUTABLE = {"x-kubernetes-validations": [{"rule": "self == oldSelf"}]}
POD = {"apiVersion": "v1", "kind": "Pod"}
KEYS = {
    "type": "object",
    "properties": {name: {"type": "string", "format": "byte"} for name in ("read", "unread")},
    "x-kubernetes-validations": [{"rule": "size(self.read) == 3"}],
}


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    with Local(tmp_path_factory.mktemp("unusual")) as local:
        yield local


def serve(api, spec_schema):
    """Define a kind with this spec, and return the path of its collection and an object named `a`."""
    definition = samples.with_schema({"type": "object", "properties": {"spec": spec_schema}}, scope="Cluster")
    api.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    path = f"/apis/{definition['spec']['group']}/v1/crontabs"
    api.until(lambda: api.request("GET", path).status == 200)
    return path, samples.cron_tab(definition)


@pytest.mark.parametrize(
    ("schema", "valid", "unusual"),
    [
        ({"type": "object", "additionalProperties": False}, {}, {"a": 1}),
        (FREE | {"additionalProperties": False}, {}, {"a": 1}),
        (EMBEDDED, POD | {"metadata": {"namespace": "a"}}, POD | {"metadata": {"namespace": "A_B"}}),
        (EMBEDDED, POD, POD | {"metadata": {"finalizers": ["a b"]}}),
        (EMBEDDED, POD, POD | {"metadata": {"ownerReferences": [{}]}}),
        ({"type": "array", "items": NULLABLE | {"enum": ["a", None]}}, ["a"], [None]),
        ({"type": "number", "multipleOf": 0.1}, 0.3, 1e-12),
        ({"type": "number", "multipleOf": 0.01}, 0.07, 0.29),
        (KEYS, {"read": "YWJj", "unread": "////"}, {"read": "++++"}),
        (FREE | IMMUTABLE, {"a": 1}, {"a": 1.0}),
        (FREE | IMMUTABLE, {"a": None}, {}),
        ({"type": "object", "properties": {"a": NULLABLE}} | IMMUTABLE, {"a": None}, {}),
    ],
)
def test_only_the_unusual_value_is_refused(api, schema, valid, unusual):
    path, obj = serve(api, schema)
    stored = api.create(path, obj | {"spec": valid})
    assert api.request("PUT", f"{path}/a", stored).status == 200
    assert api.request("PUT", f"{path}/a", stored | {"spec": unusual}).status == 422


@pytest.mark.parametrize("keyword", ["anyOf", "oneOf"])
def test_a_stored_value_in_any_alternative_blocks_no_other_change(api, keyword):
    priced = {"required": ["price"], "properties": {"price": {"multipleOf": 0.01}}}
    properties = {"price": {"type": "number"}, "free": {"type": "boolean"}}
    path, obj = serve(api, FREE | {"properties": properties, keyword: [{"required": ["free"]}, priced]})
    api.create(path, obj | {"spec": {"price": 0.07, "undeclared": 1}})
    key = f"{obj['apiVersion'].partition('/')[0]}/crontabs/a"
    stored = json.loads(api.stored(key))
    stored["spec"]["price"] = 0.29
    api.run(api.store.put(f"/registry/{key}".encode(), json.dumps(stored).encode()))
    assert api.patch(f"{path}/a", {"metadata": {"labels": {"a": "b"}}})["spec"]["price"] == 0.29
    for price in (0.57, None):
        assert api.request("PATCH", f"{path}/a", {"spec": {"price": price}}, MERGE).status == 422
