"""The C extension answers as the Python code does, or not at all."""

from __future__ import annotations

import gc
import itertools
import os
import random
import subprocess
import sys
from functools import partial
from pathlib import Path

import orjson
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

import hatch_build
from balsa_control_plane.api import body, field_order, native, protobuf, protobuf_plan, protobuf_wire, schema
from balsa_control_plane.api.copying import copied, copied_unchecked
from balsa_control_plane.api.decode import decode
from balsa_control_plane.apiserver.patch.apply import fields, trees
from balsa_control_plane.apiserver.patch.apply.fields import element_key
from tests.control_plane.api import samples
from tests.control_plane.api.drawn import KINDS, objects

POD = samples.large_pod()
NODE = schema.lookup("", "v1", "Pod")
MESSAGE = protobuf_wire.message_type("k8s.io.api.core.v1.Pod")
ODD = (
    None,
    "",
    "x",
    "\ud800",
    "é" * 200,
    0,
    1,
    -1,
    2**31,
    2**63,
    2**70,
    0.0,
    1.5,
    True,
    False,
    [],
    [None],
    {},
    {"?": 1},
)


@pytest.fixture(autouse=True)
def extension():
    if native.extension is None:
        pytest.skip(native.why_not)


def outcome(work, value):
    """The result, with its types and the order of its keys, or the error."""
    try:
        return repr(work(value))
    except Exception as error:
        return type(error), str(error)


def assert_agree(work, value):
    with_extension = outcome(work, value)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(native, "extension", None)
        assert with_extension == outcome(work, value)


def from_json(obj):
    return protobuf.encode_json(obj["apiVersion"], obj["kind"], orjson.dumps(obj))


def assert_all_agree(node, obj):
    assert_agree(protobuf.encode, obj)
    assert_agree(from_json, obj)
    assert_agree(lambda each: decode(node, each), obj)
    assert_agree(lambda each: trees.created(each, node), obj)
    assert_agree(lambda each: field_order.in_order(trees.created(each, node)), obj)
    assert_agree(lambda each: fields.flatten(each, node), obj)
    assert_agree(lambda each: fields.to_fields_v1(fields.flatten(each, node)), obj)
    assert_agree(lambda each: sorted(fields.from_fields_v1(trees.created(each, node))), obj)
    assert_agree(copied_unchecked, obj)


def places(value):
    for key in list(value) if isinstance(value, dict) else range(len(value)):
        yield value, key
        if isinstance(value[key], dict | list):
            yield from places(value[key])


def damaged(data, rng):
    at = rng.randrange(len(data))
    changed = data[:at] + bytes([rng.choice([0, 1, 0x7F, 0x80, 0xFF, rng.randrange(256)])]) + data[at + 1 :]
    return rng.choice([changed, changed, data[:at], data + data[:at], data + data])


def test_an_ordinary_pod_is_not_left_to_python():
    plan, stored = protobuf_plan.plan_of(MESSAGE), decode(NODE, POD).object
    data = protobuf_wire.encode(MESSAGE, stored)
    assert native.extension.encode_message(plan, stored) == data
    assert native.extension.encode_json(plan, orjson.dumps(stored), orjson.loads) == data
    assert native.extension.decode_message(plan, data) == protobuf_wire.decode(MESSAGE, data, 0)
    assert native.extension.normalize(NODE, stored, lambda _, value: value) == stored
    assert "f:spec" in native.extension.created_fields(stored, NODE, element_key)


@pytest.mark.slow
@settings(max_examples=150, deadline=None, suppress_health_check=list(HealthCheck))
@given(data=st.data())
def test_objects_of_every_kind(data):
    resource = data.draw(st.sampled_from(KINDS))
    node = schema.lookup(*resource.gvk)
    obj = data.draw(objects(node)) | {"apiVersion": resource.api_version, "kind": resource.kind}
    assert_all_agree(node, obj)
    if isinstance(outcome(protobuf.encode, obj), str):
        assert_agree(protobuf.decode, protobuf.encode(obj))


@pytest.mark.slow
def test_a_pod_with_an_odd_value_anywhere():
    pod, rng = copied(POD), random.Random(1)
    for holder, key in list(places(pod)):
        usual = holder[key]
        for holder[key] in rng.sample(ODD, 2):
            assert_all_agree(NODE, pod)
        holder[key] = usual


def test_a_key_that_a_list_has_twice():
    pod = copied(POD)
    pod["spec"]["containers"][0]["env"] = [{"name": name, "value": "1"} for name in "ABAA"]
    assert_all_agree(NODE, pod)


def test_the_fields_of_an_ordinary_pod_are_not_left_to_python():
    walk, ports = native.extension, NODE.child("spec").child("containers").element.child("ports")
    paths = walk.flatten(POD, NODE, (), None, element_key)
    assert walk.paths_of(walk.tree_of(paths)) == set(paths)
    assert (
        walk.element_key({"protocol": "TCP", "containerPort": 80}, ports)
        == 'k:{"containerPort":80,"protocol":"TCP"}'
    )
    tree = {".": {}, 'k:{"name":"a"}': {".": {}, "f:name": {}}, 'k:{"name":"ab"}': {}}
    assert walk.in_order(tree, None) is tree
    assert walk.copy(POD) == POD
    assert walk.has_every_key(POD, orjson.dumps(POD))
    assert not native.may_hold(POD, float)


@pytest.mark.parametrize("value", [*ODD, (1,), {1: 2}, float("nan"), 2**64 - 1], ids=ascii)
def test_a_copy_is_what_json_would_make(value):
    if value != "\ud800":  # no parser makes one, and the store refuses it
        assert_agree(copied, {"a": [{"b": value}, value]})


def test_a_copy_shares_no_container():
    containers = [{id(holder) for holder, _ in places(each)} for each in (POD, copied(POD))]
    assert set.isdisjoint(*containers)


def test_a_type_is_found_anywhere():
    pod = copied(POD)
    for holder, key in list(places(pod)):
        usual, holder[key] = holder[key], 1.0
        assert native.may_hold(pod, float)
        holder[key] = usual


@pytest.mark.parametrize("text", ['"a:b"', r'"\":"', r'"\\"', r'"\\\":\\"', '""', '[{"c":1},{"c":{"c":1}}]'])
@pytest.mark.parametrize("last_key", ["a", "b"])
def test_a_duplicate_key_is_found_beside_any_string(text, last_key):
    raw = f'{{"a":{text},"{last_key}":{text}}}'.encode()
    assert native.extension.has_every_key(orjson.loads(raw), raw) == (last_key == "b")
    assert_agree(body.parse_json, raw)


def test_keys_of_every_form_are_ordered_alike():
    names = ["", "a", "a b", "a!", "ab", "é", 'a\\"', "a\\u0021", "a\0", 'a"', 'a","b":"c']
    keys = [
        ".",
        ".a",
        "!",
        "f:",
        "f:a",
        "f:b",
        "i:1",
        "v:2",
        "v:10",
        "k:",
        'k:{"n":2}',
        'k:{"n":10}',
        'k:{"m":"z"}',
    ]
    keys += [f'k:{{"n":"{name}"}}' for name in names]
    for pair in itertools.permutations(keys, 2):
        tree = {"f:x": {key: {} for key in pair}}
        assert_agree(field_order.in_order, tree)
        assert_agree(lambda each: fields.to_fields_v1(fields.from_fields_v1(each)), tree)


def test_every_character_of_a_time_or_of_base64_counts():
    lease, secret = schema.lookup("coordination.k8s.io", "v1", "Lease"), schema.lookup("", "v1", "Secret")
    for node, place, text in (
        (lease, lambda each: {"metadata": {"creationTimestamp": each}}, "0000-01-01T00:00:00Z"),
        (lease, lambda each: {"spec": {"renewTime": each}}, "2026-01-01T00:00:00.000000Z"),
        (secret, lambda each: {"data": {"a": each}}, "A" * 66 + "=="),
    ):
        for at, character in itertools.product(range(len(text)), [*"*+,./1349:=@Z[`z{\né", ""]):
            assert_agree(partial(decode, node), place(text[:at] + character + text[at + 1 :]))


@pytest.mark.slow
def test_damaged_messages():
    data, rng = protobuf_wire.encode(MESSAGE, POD), random.Random(1)
    for _ in range(1000):
        assert_agree(protobuf.decode, protobuf.enveloped("v1", "Pod", damaged(data, rng)))


def test_damaged_json_is_not_read_beyond_its_end():
    """It is not checked for being JSON, since it is the server's own. `make fuzz` looks at the memory."""
    plan, text, rng = protobuf_plan.plan_of(MESSAGE), orjson.dumps(POD), random.Random(1)
    for size in range(len(text)):
        assert native.extension.encode_json(plan, text[:size], orjson.loads) is NotImplemented
    for _ in range(3000):
        at = rng.randrange(len(text))
        changed = text[:at] + bytes([rng.choice(b'"\\{}[],:-0n\xff')]) + text[at + 1 :]
        outcome(partial(protobuf.encode_json, "v1", "Pod"), changed)


@pytest.mark.parametrize(
    "metadata",
    [
        '{"name":"a\\"b\\n\\u00e9","labels":{"k\\"":"v"}}',
        '{"n\\u0061me":"a"}',
        '{"name": "a", "finalizers": [ "b" ]}',
        '{"generation":-9223372036854775808}',
        '{"generation":-17,"labels":{},"finalizers":[],"uid":null,"unknown":[{"a":"]"}]}',
        '{"generation":1e3}',
    ],
)
def test_json_in_other_spellings(metadata):
    assert_agree(partial(protobuf.encode_json, "v1", "Pod"), f'{{"metadata":{metadata}}}'.encode())


@pytest.mark.parametrize("depth", [20, 60, 120, 300])
def test_nesting(depth):
    props = {}
    for _ in range(depth):
        props = {"not": props}
    version = {"name": "v1", "schema": {"openAPIV3Schema": props}}
    crd = {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "spec": {"versions": [version]},
    }
    assert_all_agree(schema.lookup("apiextensions.k8s.io", "v1", crd["kind"]), crd)
    assert_agree(protobuf.decode, protobuf.encode(crd))


@pytest.mark.parametrize(("outer", "inner"), [(10, 90), (10, 60), (55, 30), (55, 50)])
def test_depth_counts_on_through_a_message_that_python_decodes(outer, inner):
    props = {}
    for key in ["not"] * inner + ["items"] + ["not"] * outer:
        props = {key: props}
    spec = {"versions": [{"name": "v1", "schema": {"openAPIV3Schema": props}}]}
    crd = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "spec": spec}
    assert_agree(protobuf.decode, protobuf.encode(crd))


def test_of_two_missing_keys_the_same_is_named():
    assert_agree(lambda pod: trees.created(pod, NODE), {"spec": {"containers": [{"volumeMounts": [{}]}]}})


@pytest.mark.slow
def test_nothing_leaks_where_a_walk_ends_or_gives_up():
    data, text = protobuf.encode(POD), orjson.dumps(POD)
    inputs = [text, text.replace(b'"image":', b'"image":[],"?":'), text.replace(b'"name":', b'"mane":')]

    def blocks_after(rounds):
        for _ in range(rounds):
            outcome(protobuf.decode, data)
            outcome(protobuf.decode, data.replace(b"node", b"\xff\xff\xff\xff"))
            for obj in map(orjson.loads, inputs):
                outcome(protobuf.encode, obj)
                outcome(from_json, obj)
                outcome(lambda each: decode(NODE, each), obj)
                outcome(lambda each: field_order.in_order(trees.created(each, NODE)), obj)
                outcome(
                    lambda each: fields.from_fields_v1(fields.to_fields_v1(fields.flatten(each, NODE))), obj
                )
                outcome(copied, [obj, (obj,)])
        gc.collect()
        return sys.getallocatedblocks()

    before = blocks_after(20)
    assert blocks_after(100) - before < 50


@pytest.mark.slow
def test_it_compiles_without_a_warning_and_a_missing_compiler_is_no_error(tmp_path, monkeypatch):
    monkeypatch.setenv("CFLAGS", "-Werror -fsyntax-only")
    assert hatch_build.compile_extension(native.FOLDER, tmp_path / "walk.so") == ""
    monkeypatch.setenv("CC", "no-such-compiler")
    assert "No such file" in hatch_build.compile_extension(native.FOLDER, tmp_path / "walk.so")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("variables", "change", "expected"),
    [
        ({native.SWITCH: "1"}, "", "is set"),
        ({}, "/* changed */", "compiled from other sources"),
        ({}, "", ""),
    ],
)
def test_it_is_left_out_on_request_and_when_it_is_stale(tmp_path: Path, variables, change, expected):
    (copy := tmp_path / "native").mkdir()
    for each in filter(Path.is_file, native.FOLDER.iterdir()):
        (copy / each.name).write_bytes(each.read_bytes() + (change.encode() if each.suffix == ".h" else b""))
    command = [sys.executable, "-c", "import native; print(native.extension is None, native.why_not)"]
    printed = subprocess.check_output(command, cwd=tmp_path, env={**os.environ, **variables}, text=True)
    assert printed.startswith(str(bool(expected)))
    assert expected in printed
