"""Claims that a class refuses, PersistentVolumes, and objects that rest because their user wants them to."""

import pytest

from balsa_tools.why import claims, other_kinds, render
from balsa_tools.why.cause import Cause
from balsa_tools.why.world import World
from tests.tools.why.build import CLAIMED, NOW_S, ago, answer, claim, event, obj, pending, told, volume, why

NOT_FOUND = '0/1 nodes are available: persistentvolumeclaim "data" not found.'
STANDARD = obj("standard") | {
    "provisioner": "balsa.dev/local-path",
    "volumeBindingMode": "WaitForFirstConsumer",
}
OWNER = {"claimRef": {"namespace": "shop", "name": "data"}, "persistentVolumeReclaimPolicy": "Retain"}


@pytest.mark.parametrize("annotations", [{claims.SELECTED_NODE: "node-1"}, {}])
def test_what_the_scheduler_said_before_the_claim_was_there_is_not_repeated(annotations: dict) -> None:
    waiting = pending(NOT_FOUND, spec=CLAIMED)
    waiting["status"]["nominatedNodeName"] = "node-1"
    many = claim(spec={"storageClassName": "standard"}, annotations=annotations)
    refusal = event(many, "ProvisioningFailed", "ReadWriteMany is not supported; use the class balsa-shared")
    found = why(
        "pod/p", pods=[waiting], persistentvolumeclaims=[many], storageclasses=[STANDARD], events=[refusal]
    )
    assert "not found" not in told(found)
    assert "room" not in told(found)
    assert "storageClassName: balsa-shared" in found.next_steps()[0]


@pytest.mark.parametrize(
    ("phase", "spec", "metadata", "expected", "is_healthy"),
    [
        ("Available", {}, {}, "for the waiting claim default/data, it is too small", True),
        ("Available", OWNER, {}, "is reserved for persistentvolumeclaim/data of the namespace shop", True),
        ("Bound", OWNER, {}, "is bound to persistentvolumeclaim/data", True),
        ("Bound", OWNER, {"deletionTimestamp": ago(9)}, "is still there, because it is bound", False),
        ("Released", OWNER, {}, '{"claimRef":null}', False),
        ("Released", OWNER | {"persistentVolumeReclaimPolicy": "Delete"}, {}, "is being reclaimed", False),
        ("Failed", OWNER, {}, "could not be reclaimed", False),
    ],
)
def test_a_volume(phase: str, spec: dict, metadata: dict, expected: str, is_healthy: bool) -> None:
    made = volume("v", "1Gi", **spec) | {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "status": {"phase": phase},
    }
    made["metadata"] |= metadata
    found = other_kinds.explain(World("", {"persistentvolumeclaims": [claim()]}, NOW_S), made)
    assert expected in answer(found)
    assert found.healthy == is_healthy


def test_a_status_is_not_shown_as_python() -> None:
    widget = obj("w", status={"up": True, "parts": ["a"], "peer": None}) | {"kind": "Widget"}
    assert "its status is {up: true, parts: [a], peer: null}" in told(
        other_kinds.explain(World("", {}, NOW_S), widget)
    )


def test_what_is_suspended_is_no_problem_of_its_namespace() -> None:
    resting = [obj("nightly", spec={"suspend": True})]
    assert why("ns/default", namespaces=[obj("default")], cronjobs=resting, jobs=resting).healthy


@pytest.mark.parametrize(
    ("app", "expected"), [("web", "deployment/web has 0 replicas"), ("api", "no pod has these labels")]
)
def test_the_selector_is_not_blamed_for_a_workload_without_replicas(app: str, expected: str) -> None:
    web = obj("web", spec={"replicas": 0, "template": {"metadata": {"labels": {"app": app}}}})
    assert (
        expected
        in why("svc/web", services=[obj("web", spec={"selector": {"app": "web"}})], deployments=[web]).says
    )


def test_a_claim_that_no_pod_needs_yet_is_no_problem_of_its_namespace() -> None:
    objects = {
        "persistentvolumeclaims": [claim(spec={"storageClassName": "standard"})],
        "storageclasses": [STANDARD],
    }
    assert why("ns/default", namespaces=[obj("default")], **objects).healthy


def test_notes_follow_the_steps() -> None:
    assert render.text(Cause("x", "fails", do=("wait",)), notes=["odd"]).endswith(
        "next:\n  wait\n\nnote: odd"
    )


@pytest.mark.parametrize(
    ("pod", "expected"), [("db-1", "does not exist yet"), ("db-2", "no pod has these labels")]
)
def test_the_selector_is_not_blamed_for_a_pod_that_a_stateful_set_has_yet_to_create(pod, expected) -> None:
    db = obj("db", spec={"replicas": 2, "template": {"metadata": {"labels": {"app": "db"}}}})
    service = obj("one", spec={"selector": {"app": "db", "statefulset.kubernetes.io/pod-name": pod}})
    assert expected in why("svc/one", services=[service], statefulsets=[db]).says
