"""The differences from Kubernetes in what the controllers do, and in the flags of the control plane."""

from __future__ import annotations

from control_plane.api.register.difference import Difference, Notice

CHANGED_TOLERATION = Difference(
    "changed-toleration",
    kubernetes="keeps the time of a pod's eviction when its `tolerationSeconds` change",
    balsa="moves the eviction",
    text="Kubernetes would keep the time of this pod's eviction, although its tolerationSeconds changed",
    notice=Notice.EVENT,
)
PODS_OF_SILENT_NODE = Difference(
    "pods-of-silent-node",
    kubernetes="leaves a node's pods ready if the node reported that it was not ready before it fell silent",
    balsa="marks them as not ready",
    text="Kubernetes leaves the pods ready if their node was not ready before it fell silent",
    notice=Notice.EVENT,
)
PARALLEL_STATEFUL_SET_UPDATE = Difference(
    "parallel-stateful-set-update",
    kubernetes=(
        "after 1.36, updates no healthy pod of a `Parallel` StatefulSet while another is unavailable, also "
        "if `rollingUpdate` is left out"
    ),
    balsa="then waits only for pods with higher ordinals",
    text=(
        "Kubernetes does not update a healthy pod while another one is unavailable; set "
        "spec.updateStrategy.rollingUpdate.maxUnavailable to say how many may be"
    ),
    notice=Notice.EVENT,
)
OWNER_IN_UNSERVED_VERSION = Difference(
    "owner-in-unserved-version",
    kubernetes="keeps an object whose owner is named in a version that is not served",
    balsa="deletes the object if the preferred version shows that the owner is gone",
    text="Kubernetes would keep this object, because its owner's version {version} is not served",
    notice=Notice.EVENT,
)
CLAIM_REFERENCE_WITHOUT_UID = Difference(
    "claim-reference-without-uid",
    kubernetes="marks a bound claim as Lost if its volume's `claimRef` has no UID",
    balsa="binds the two again",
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
    kubernetes="follows the first mention of a controller in `--controllers`",
    balsa="lets `-name` win wherever it stands",
    text="this controller is off; Kubernetes would follow its first mention",
    notice=Notice.LOG,
)
MASKED_ENCRYPTION_RULE = Difference(
    "masked-encryption-rule",
    kubernetes="refuses an encryption rule that an earlier wildcard masks",
    balsa="follows the wildcard, even if that is `identity`",
    text="an encryption rule is masked by an earlier one and has no effect; Kubernetes refuses this",
    notice=Notice.LOG,
)
