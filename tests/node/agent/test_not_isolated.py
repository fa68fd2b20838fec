"""Which containers must wait where pods have no namespaces."""

from pathlib import Path

import pytest

from balsa_node.agent.not_isolated import WHY, Machine, has_other_files, refusal
from balsa_node.runtime.interface import Mount

USER = Machine(1000, 1000, False, lambda path, _: path == "/taken")
ROOT = Machine(0, 0, True, USER.has_files)
WEAK_ROOT = Machine(0, 0, False, USER.has_files)


@pytest.mark.parametrize(
    ("machine", "of_pod", "of_container", "field"),
    [
        (USER, {}, {}, None),
        (ROOT, {}, {"readOnlyRootFilesystem": True}, "readOnlyRootFilesystem"),
        (USER, {}, {"readOnlyRootFilesystem": False}, None),
        (USER, {"runAsUser": 2000}, {}, "runAsUser: 2000"),
        (USER, {"runAsUser": 2000}, {"runAsUser": 1000}, None),
        (USER, {}, {"runAsUser": 0}, None),
        (USER, {}, {"runAsGroup": 2000}, "runAsGroup: 2000"),
        (ROOT, {"runAsUser": 2000, "runAsGroup": 2000, "runAsNonRoot": True}, {}, None),
        (USER, {"runAsNonRoot": True}, {}, None),
        (WEAK_ROOT, {"runAsNonRoot": True}, {}, "runAsNonRoot"),
    ],
)
def test_restrictions(machine: Machine, of_pod: dict, of_container: dict, field: str | None) -> None:
    found = refusal({"securityContext": of_pod}, {"securityContext": of_container}, machine)
    assert found == (field and f"{WHY}, so {field} cannot be enforced")


def test_a_pod_cannot_have_its_own_users() -> None:
    assert refusal({"hostUsers": False}, {}, ROOT) == f"{WHY}, so hostUsers: false cannot be enforced"


@pytest.mark.parametrize(
    ("name", "kind", "mount", "problem"),
    [
        ("v", "emptyDir", {"mountPath": "/free"}, None),
        (
            "v",
            "emptyDir",
            {"mountPath": "/taken"},
            "the mount path /taken would lead to the machine's own files",
        ),
        ("kube-api-access-x", "projected", {"mountPath": "/taken", "readOnly": True}, None),
        ("v", "secret", {"mountPath": "/free", "readOnly": True}, None),
        (
            "v",
            "hostPath",
            {"mountPath": "/free", "readOnly": True},
            "the volume at /free cannot be made read-only",
        ),
    ],
)
def test_mounts(name: str, kind: str, mount: dict, problem: str | None) -> None:
    found = refusal(
        {"volumes": [{"name": name, kind: {}}]}, {"volumeMounts": [{"name": name, **mount}]}, USER
    )
    assert found == (problem and f"{WHY}, so {problem}")


def test_a_volume_that_is_read_only_by_itself() -> None:
    spec = {"volumes": [{"name": "v", "persistentVolumeClaim": {"readOnly": True}}]}
    container = {"volumeMounts": [{"name": "v", "mountPath": "/free"}]}
    assert "read-only" in refusal(spec, container, USER, [Mount("/free", "/volume", read_only=True)])


@pytest.mark.parametrize(
    ("path", "source", "expected"),
    [
        ("missing", "empty", False),
        ("empty", "full", False),
        ("full", "empty", True),
        ("full/file", "empty", True),
        ("full/file/below", "empty", False),
        ("full", "full", False),
    ],
)
def test_what_counts_as_the_machines_files(tmp_path: Path, path: str, source: str, expected: bool) -> None:
    for name in ("empty", "full"):
        (tmp_path / name).mkdir()
    (tmp_path / "full/file").touch()
    assert has_other_files(str(tmp_path / path), str(tmp_path / source)) is expected
