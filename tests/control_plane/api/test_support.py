"""The tables of fields: they cover the schemas, find what an object uses, and are the table in the docs."""

import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import pytest

from balsa_control_plane.api import ingress_classes, protocols, sources
from balsa_control_plane.api.meta import Object
from balsa_control_plane.api.support import gateway, networking, pods, table
from balsa_control_plane.api.support.table import Acted, Entry, Unsupported, fields
from tests.control_plane.api.support_tables import BUILT_IN, differences

PAGE = Path(__file__).parents[3] / "docs/maintainers/small-differences.md"
HEAD = "| Kind | Field | Outcome | Message |\n|---|---|---|---|\n"


def test_every_field_of_the_schemas_is_in_its_table() -> None:
    """Look who reads a new field before it is entered as acted on."""
    definitions = sources.definitions()
    for name, entry in BUILT_IN.items():
        assert list(differences(entry, definitions[f"io.k8s.api.{name}"], definitions)) == [], name


def test_a_forgotten_field_is_found_at_any_depth() -> None:
    inner = {"properties": {"known": {"properties": {"new": {}}}, "kind": {"enum": ["A", "B"]}}}
    schema = {"properties": {"spec": {"items": {"$ref": "inner"}}}}
    entry = fields(spec=fields("known gone", kind=table.values("A")))
    found = list(differences(entry, schema, {"inner": inner}))
    assert found == ["-.spec.gone", "+.spec.kind=B", "+.spec.known.new"]


def test_the_protocols_that_are_acted_on_are_those_that_are_forwarded() -> None:
    for ports in (networking.SERVICE.fields["spec"], pods.POD.fields["spec"].fields["containers"]):
        listed = ports.fields["ports"].fields["protocol"].values
        assert sorted(listed) == list(protocols.NAMES)
        assert {name for name, entry in listed.items() if isinstance(entry, Acted)} == set(
            protocols.FORWARDED
        )


def mounted(path: str, **mount: str) -> Object:
    volumes = [{"name": "v", "hostPath": {"path": path}}]
    return {"containers": [{"volumeMounts": [{"name": "v", **mount}]}], "volumes": volumes}


STRICT = {"securityContext": {"supplementalGroupsPolicy": "Strict"}}
SCTP = {"containerPort": 1, "protocol": "SCTP"}


@pytest.mark.parametrize(
    ("spec", "runtime", "expected"),
    [
        ({"securityContext": {"seLinuxOptions": {}}}, "process", ""),
        ({"initContainers": [{}, {"securityContext": {"seLinuxOptions": {"level": "s0"}}}]}, "process",
         "spec.initContainers[1].securityContext.seLinuxOptions"),
        ({"containers": [{"ports": [SCTP]}]}, "process", ""),
        ({"containers": [{"ports": [SCTP | {"hostPort": 1}]}], "hostNetwork": True}, "process", ""),
        ({"containers": [{"ports": [SCTP | {"hostPort": 1}]}]}, "process",
         "SCTP in spec.containers[0].ports[0].protocol"),
        ({"volumes": [{"emptyDir": {"medium": "HugePages-2Mi"}}]}, "process",
         "HugePages-2Mi in spec.volumes[0].emptyDir.medium"),
        (mounted("/var/lib/kubelet/pods", mountPropagation="Bidirectional"), "process", ""),
        (mounted("/mnt", mountPropagation="Bidirectional"), "process",
         "Bidirectional in spec.containers[0].volumeMounts[0].mountPropagation"),
        (mounted("/mnt", recursiveReadOnly="Enabled"), "process", ""),
        (mounted("/mnt", recursiveReadOnly="Enabled"), "containerd 2.1",
         "Enabled in spec.containers[0].volumeMounts[0].recursiveReadOnly"),
        (STRICT, "containerd 2.1", ""),
        (STRICT, "containerd v1.7.2", "Strict in spec.securityContext.supplementalGroupsPolicy"),
    ],
)  # fmt: skip
def test_what_a_pod_uses(spec: Object, runtime: str, expected: str) -> None:
    name, _, version = runtime.partition(" ")
    found = pods.in_pod({"spec": spec}, name, version)
    assert "".join(str(warning).partition(" is not supported: ")[0] for warning in found) == expected


@pytest.mark.parametrize(("host_users", "is_rootless"), [(False, True), (False, False), (True, True)])
def test_a_rootless_node_gives_no_pod_users_of_its_own(host_users: bool, is_rootless: bool) -> None:
    found = pods.in_pod({"spec": {"hostUsers": host_users}}, "process", "", is_rootless)
    assert [warning.value for warning in found] == (["false"] if is_rootless and not host_users else [])


def test_a_field_that_leads_to_nothing_unsupported_is_not_looked_at() -> None:
    class Untouchable:
        def __bool__(self) -> bool:
            raise AssertionError

    spec = {"affinity": Untouchable(), "containers": [{"env": Untouchable()}]}
    assert pods.in_pod({"spec": spec}, "process", "") == []


def unsupported(entry: Entry, path: tuple[str, ...] = ()) -> Iterator[tuple[Unsupported, str, str]]:
    """Yield each entry with its path, where all kinds of containers are one, and its value."""
    if isinstance(entry, Unsupported):
        yield (
            entry,
            re.sub(
                r"^spec\.|(init|ephemeral)C(?=ontainers)",
                lambda found: "c" if found[1] else "",
                ".".join(path),
            ),
            "",
        )
    elif isinstance(entry, Acted):
        for value, support in entry.values.items():
            yield from ((found, name, value) for found, name, _ in unsupported(support, path))
        for name, field in entry.fields.items():
            yield from unsupported(field, (*path, name))


def rows(kind: str, entry: Entry) -> Iterator[str]:
    by_entry: dict[Unsupported, dict[str, dict[str, None]]] = defaultdict(lambda: defaultdict(dict))
    for support, name, value in unsupported(entry):
        by_entry[support][name][value] = None
    for support, names in by_entry.items():
        shown = ", ".join(_shown(name, [one for one in values if one]) for name, values in names.items())
        if len(names) > 4:  # types of volumes
            shown = re.sub(r"(?<=, `)\w+\.", "…", shown)
        where = f", {support.only.text}" if support.only else ""
        if ingress_classes.NGINX_PREFIX in shown:  # a list of them would read as if they were missing
            which = "`auth-…`" if support.protects else "other"
            shown = f"the {which} annotations that [the class `nginx` serves](../guides/ingress.md#the-class-nginx)"
        effect = (
            "refused for security" if support.protects else "refused" if support.is_needed else "reported"
        )
        yield f"| {kind} | {shown}{where} | {effect} | {support.why} |\n"
    if not by_entry:
        yield f"| {kind} | none | | |\n"


def _shown(name: str, values: list[str]) -> str:
    listed = ", ".join(f"`{value}`" for value in values)
    return f"`{name}`: {listed}" if listed else f"`{name}`" if name else "all"


def test_the_docs_list_what_the_tables_say() -> None:
    tables = {**{name.rpartition(".")[2]: entry for name, entry in BUILT_IN.items()}, **gateway.TABLES}
    expected = HEAD + "".join(row for kind, entry in tables.items() for row in rows(kind, entry))
    if f"\n{expected}\n" not in PAGE.read_text():
        pytest.fail(f"the table of fields in {PAGE.name} should be:\n\n{expected}", pytrace=False)


@pytest.mark.parametrize(
    ("path", "host_pid", "is_reported"),
    [
        ("/etc/cni/net.d", False, True),
        ("/run/", True, True),
        ("/run", False, False),
        ("/run/udev", True, False),
    ],
)
def test_a_pod_that_looks_for_cni_or_a_runtime_is_reported(path, host_pid, is_reported):
    spec = {"hostPID": host_pid, "volumes": [{"name": "v", "hostPath": {"path": path}}]}
    assert bool(pods.in_pod({"spec": spec}, "process", "", has_root=True)) is is_reported
