"""What becomes of the pods of a lost node."""

import math

import pytest

from balsa_tools.chaos.faults import lost_pods
from balsa_tools.chaos.faults.lost_pods import UNREACHABLE, Stage, View
from tests.support import builders

FIVE_MINUTES = {"key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300}
CLAIM = [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]
READY = {"conditions": [builders.condition("Ready")]}
UNSCHEDULABLE = {
    "conditions": [
        builders.condition(
            "PodScheduled", "False", reason="Unschedulable", message="0/3 fit. preemption: none"
        )
    ]
}
EVICTED = {"conditions": [builders.condition("DisruptionTarget", reason="DeletionByTaintManager")]}


def pod(name, kind="ReplicaSet", second=0, deleted_at=None, **fields):
    metadata = {"uid": f"{name}@{second}", "namespace": "default", "creationTimestamp": at(second)}
    if kind:
        metadata["ownerReferences"] = [{"kind": kind, "uid": kind, "controller": True}]
    if deleted_at is not None:
        metadata |= {"deletionTimestamp": at(deleted_at + 30), "deletionGracePeriodSeconds": 30}
    return builders.pod(
        name, metadata=metadata, **{"nodeName": "node-2", "tolerations": [FIVE_MINUTES], **fields}
    )


def at(second):
    return f"2030-01-01T00:00:{second:02}Z"


def new(name="new", kind="ReplicaSet", **fields):
    return pod(name, kind, 20, **{"nodeName": "node-1", **fields})


def evicted(name="old", kind="ReplicaSet", **fields):
    return pod(name, kind, deleted_at=10, **fields)


def fates(lost, others=(), is_gone=False, **claims):
    pods = [*([] if is_gone else lost), *others]
    held = {name: frozenset(["default/data"]) for name in claims}
    return lost_pods.fates(lost, View(pods, lost_pods.earlier_uids(lost, pods), **held))


@pytest.mark.parametrize(
    ("lost", "others", "options", "stage", "says"),
    [
        (pod("old"), [], {}, Stage.TOLERATING, "not been evicted"),
        (pod("old", "DaemonSet"), [], {}, Stage.STUCK, "DaemonSet"),
        (pod("old", tolerations=[{"operator": "Exists"}]), [], {}, Stage.STUCK, "for ever"),
        (evicted(kind=""), [new(kind="", status=READY)], {}, Stage.STUCK, "no controller"),
        (evicted(), [], {}, Stage.MOVING, "not been replaced by its ReplicaSet"),
        (evicted(), [pod("sibling", status=READY)], {}, Stage.MOVING, "not been replaced"),
        (evicted(), [new(kind="Job", status=READY)], {}, Stage.MOVING, "not been replaced"),
        (evicted(), [new()], {}, Stage.MOVING, "`balsa why pod/new -n default`"),
        (evicted(), [new(status=READY)], {}, Stage.MOVED, "now runs on node-1, as new"),
        (
            evicted(kind="Job"),
            [new(kind="Job", status={"phase": "Succeeded"})],
            {},
            Stage.MOVED,
            "has completed",
        ),
        (evicted(), [new(nodeName=None, status=UNSCHEDULABLE)], {}, Stage.STUCK, "new: 0/3 fit."),
        (evicted(), [new(volumes=CLAIM)], {"local_claims": True}, Stage.STUCK, "local volume on node-2"),
        (evicted(), [new(volumes=CLAIM)], {"attached_claims": True}, Stage.STUCK, "out-of-service"),
        (evicted(kind="StatefulSet"), [new(kind="StatefulSet")], {}, Stage.STUCK, "out-of-service"),
        (evicted(kind="StatefulSet", volumes=CLAIM), [], {"local_claims": True}, Stage.STUCK, "local volume"),
        (
            evicted(kind="StatefulSet"),
            [new("old", "StatefulSet", status=READY)],
            {"is_gone": True},
            Stage.MOVED,
            "as old",
        ),
    ],
)
def test_the_fate_of_a_pod(lost, others, options, stage, says):
    (fate,) = fates([lost], others, **options)
    assert fate.stage is stage
    assert says in fate.says


def test_a_new_pod_replaces_only_one_lost_pod():
    found = fates([evicted("a"), evicted("b")], [new(status=READY)])
    assert [fate.stage for fate in found] == [Stage.MOVED, Stage.MOVING]


@pytest.mark.parametrize(
    ("tolerations", "seconds"),
    [
        ([], 0),
        ([FIVE_MINUTES | {"key": "other"}], 0),
        ([FIVE_MINUTES, FIVE_MINUTES | {"tolerationSeconds": 5}], 5),
        ([FIVE_MINUTES | {"tolerationSeconds": -1}], 0),
        ([{"operator": "Exists"}], math.inf),
    ],
)
def test_the_time_for_which_a_pod_stays(tolerations, seconds):
    assert lost_pods.toleration_s(pod("a", tolerations=tolerations)) == seconds


def test_a_pod_that_is_ending_for_another_reason_does_not_have_to_move():
    assert lost_pods.is_active(pod("a"))
    assert lost_pods.is_active(evicted(status=EVICTED))
    assert not lost_pods.is_active(evicted())
    assert not lost_pods.is_active(pod("a", status={"phase": "Succeeded"}))


@pytest.mark.parametrize(
    ("values", "is_tied"), [(["node-2"], True), (["node-2", "node-3"], False), (["zone"], False)]
)
def test_a_volume_is_local_if_its_affinity_names_only_the_node(values, is_tied):
    term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": values}]}
    volume = {"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}}
    assert lost_pods.is_tied_to(volume, "node-2") is is_tied
    assert not lost_pods.is_tied_to({"spec": {}}, "node-2")


@pytest.mark.parametrize(
    ("spec", "status", "is_gone", "stage", "says"),
    [
        ({}, {}, False, Stage.MOVING, "not been replaced by its Job yet"),
        (
            {},
            {"conditions": [builders.condition("FailureTarget", reason="Limit")]},
            False,
            Stage.STUCK,
            "failed: Limit",
        ),
        ({}, {"conditions": [builders.condition("Suspended", "False")]}, False, Stage.MOVING, "yet"),
        ({"podReplacementPolicy": "Failed"}, {}, False, Stage.STUCK, "out-of-service"),
        ({"podReplacementPolicy": "Failed"}, {}, True, Stage.MOVING, "yet"),
        ({}, {"failedIndexes": "0,2-4"}, False, Stage.STUCK, "given up on the index 3"),
        ({}, {"failedIndexes": "0,4"}, False, Stage.MOVING, "yet"),
    ],
)
def test_a_job_that_creates_no_new_pod_is_named_as_the_reason(spec, status, is_gone, stage, says):
    old = evicted(kind="Job")
    old["metadata"]["annotations"] = {"batch.kubernetes.io/job-completion-index": "3"}
    view = View([] if is_gone else [old], frozenset(), jobs={"Job": {"spec": spec, "status": status}})
    (fate,) = lost_pods.fates([old], view)
    assert (fate.stage, says in fate.says) == (stage, True)
