"""The differences from Kubernetes in what the controllers do, and in the flags of the control plane."""

from __future__ import annotations

from control_plane.api.register.difference import Difference, Notice

CHANGED_TOLERATION = Difference(
    "changed-toleration",
    kubernetes="does not reschedule a pod's pending eviction when its `tolerationSeconds` change",
    balsa="reschedules the eviction for the new value",
    text="Kubernetes would keep the time of this pod's eviction, although its tolerationSeconds changed",
    notice=Notice.EVENT,
)
PODS_OF_SILENT_NODE = Difference(
    "pods-of-silent-node",
    kubernetes="leaves a node's pods ready if the node was already not ready when its heartbeats stopped",
    balsa="marks the pods as not ready",
    text="Kubernetes leaves the pods ready if their node was not ready before it fell silent",
    notice=Notice.EVENT,
)
PARALLEL_STATEFUL_SET_UPDATE = Difference(
    "parallel-stateful-set-update",
    kubernetes=(
        "after 1.36, does not update a healthy pod of a `Parallel` StatefulSet while another pod is "
        "unavailable, even if `rollingUpdate` is omitted"
    ),
    balsa="waits only for pods with higher ordinals if `maxUnavailable` is not set",
    text=(
        "Kubernetes does not update a healthy pod while another one is unavailable; set "
        "spec.updateStrategy.rollingUpdate.maxUnavailable to say how many may be"
    ),
    notice=Notice.EVENT,
)
OWNER_IN_UNSERVED_VERSION = Difference(
    "owner-in-unserved-version",
    kubernetes="keeps an object whose owner reference has an `apiVersion` that is not served",
    balsa="looks up the owner in the preferred API version, and deletes the object if the owner is gone",
    text="Kubernetes would keep this object, because its owner's version {version} is not served",
    notice=Notice.EVENT,
)
CLAIM_REFERENCE_WITHOUT_UID = Difference(
    "claim-reference-without-uid",
    kubernetes="marks a bound claim as Lost if its volume's `claimRef` has no UID",
    balsa="binds the claim to the volume again",
    text="Kubernetes would mark this claim as Lost, because the claimRef of its volume has no UID",
    notice=Notice.EVENT,
)
CLAIM_OF_UNSCHEDULED_POD = Difference(
    "claim-of-unscheduled-pod",
    kubernetes="leaves a `WaitForFirstConsumer` claim Pending if its pod has a `nodeName`",
    balsa="binds the claim",
    text=(
        "Kubernetes would leave this claim Pending, because it waits for the scheduler and its pod has "
        "bypassed the scheduler. Replace the pod's nodeName with a nodeSelector for kubernetes.io/hostname."
    ),
    notice=Notice.EVENT,
)
CONTROLLER_NAMED_TWICE = Difference(
    "controller-named-twice",
    kubernetes="uses the first entry if `--controllers` lists both `name` and `-name`",
    balsa="disables the controller, regardless of the order of the entries",
    text="this controller is off; Kubernetes would follow its first mention",
    notice=Notice.LOG,
)
