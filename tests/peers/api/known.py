"""The differences that may stay. Each is a pattern for lines of `comparing.differences`.

Those of version are between kube-apiserver 1.34 and Kubernetes 1.36, and name the file of 1.36 that shows it.
Other gaps are in docs/maintainers/small-differences.md.
"""

import re
from collections.abc import Iterable

OF_VERSION: dict[str, str] = {
    r"^\S+ ServiceCIDR .*(status through the object|\[(update status|merge) Update)": (
        "pkg/registry/networking/servicecidr/strategy.go: a write of the object leaves the status alone"
    ),
    r"^\S+ ResourceClaim .*\[(update status|merge) Update .*\] /metadata/labels": (
        "pkg/registry/resource/resourceclaim/strategy.go: a write of the status owns no metadata"
    ),
    r"ResourceClaim/.*blockOwnerDeletion: True ≠ absent$": (
        "pkg/controller/resourceclaim/controller.go: a pod's claim does not block its deletion"
    ),
    r"ResourceSlice .*\.spec\.devices: None ≠ absent$": "api/resource/v1/types.go: the field is omitempty",
    r"^discovery\.(resource\.k8s\.io/v1 \w+|\S+ VolumeAttributesClass)\.storageVersionHash: ": (
        "pkg/kubeapiserver/default_storage_factory_builder.go: 1.34 still stores them in a beta version"
    ),
    r"terminatingReplicas: absent ≠": "pkg/features/kube_features.go: its gate is on since 1.35",
    r"Event/StatefulSet/.*: ((create|delete) .*: seen.* ≠ absent|(Create|Delete) .*: absent ≠ seen.*)$": (
        "pkg/controller/statefulset/stateful_pod_control.go: messages begin with a capital"
    ),
}
GAPS: dict[str, str] = {
    r"^discovery\.\S+ CustomResourceDefinition\.storageVersionHash: ": "Kubernetes stores them as v1beta1",
    r"\.(get when changed|delete|release)\.metadata\.managedFields\[creator .*\] in order": (
        "the keys of fieldsV1 keep their order after an apply of the scale"
    ),
}
BY_CHANCE: dict[str, str] = {
    r"\.rolling\.Deployment/.*Progressing\.(reason: NewReplicaSetCreated|message: Created new .*) ≠ ": (
        "Kubernetes sees no progress if the new pod exists before it has written a status without one"
    ),
    r"\.PersistentVolume/.* /status/lastPhaseTransitionTime: ": "it changes if a second has begun meanwhile",
    r'CustomResourceDefinition .*"Terminating"}/lastTransitionTime: ': "it changes if a second has begun meanwhile",
}


def unexplained(lines: Iterable[str]) -> list[str]:
    return [
        line
        for line in lines
        if not any(re.search(pattern, line) for pattern in OF_VERSION | GAPS | BY_CHANCE)
    ]
