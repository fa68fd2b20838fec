"""Fields behind feature gates that are closed in Kubernetes 1.36.

Whoever sends such a field gets an object without it. Where the object has it already, wherever in it, it is in use:
then it stays, and may change. A path leads from the object through structs and, by `[]`, through the items of lists.

A gate that opens by default is a row that goes; `feature_gates` has those that a user can switch on.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import Any

from control_plane.api import feature_gates
from control_plane.api.pod_templates import TEMPLATES

Object = dict[str, Any]

_ITEMS = "[]"


@dataclass(frozen=True, slots=True)
class Gated:
    """`with_field`: the field goes only where it has this one.

    `prunes`: a struct that is left empty goes as well.
    """

    gate: str
    path: str
    with_field: str = ""
    prunes: bool = False


_IN_PODS = (
    Gated("ClusterTrustBundleProjection", "volumes.[].projected.sources.[].clusterTrustBundle"),
    Gated("PodCertificateRequest", "volumes.[].projected.sources.[].podCertificate"),
    Gated("GenericWorkload", "schedulingGroup"),
    *(
        Gated("ContainerStopSignals", f"{containers}.[].lifecycle.stopSignal", prunes=True)
        for containers in ("containers", "initContainers", "ephemeralContainers")
    ),
)
_IN_KINDS: Mapping[str, Sequence[Gated]] = {
    "csidrivers.storage.k8s.io": (Gated("VolumeLimitScaling", "spec.preventPodSchedulingIfMissing"),),
    "leases.coordination.k8s.io": (
        Gated("CoordinatedLeaderElection", "spec.preferredHolder"),
        Gated("CoordinatedLeaderElection", "spec.strategy"),
    ),
    "nodes": (Gated("DynamicKubeletConfig", "spec.configSource"),),  # the gate is gone, and closed for ever
    "persistentvolumeclaims": (
        Gated("CrossNamespaceVolumeDataSource", "spec.dataSourceRef", with_field="namespace"),
    ),
}


def drop_disabled(resource: str, new: Object, old: Object | None = None) -> None:
    """Remove the fields of disabled feature gates from `new`, in place. `resource` is named with its group."""
    _drop(_IN_KINDS.get(resource, ()), new, old)
    if resource == "pods" or resource in TEMPLATES:
        path = (*TEMPLATES.get(resource, ()), "spec")
        _drop(_IN_PODS, _at(new, path), _at(old, path))


def _drop(fields: Sequence[Gated], new: Object, old: Object | None) -> None:
    for gate, same_gate in groupby(fields, lambda field: field.gate):
        if feature_gates.is_switched_on(gate):
            continue
        together = list(same_gate)
        if not any(_is_used(old, field.path.split(".")) for field in together):
            for field in together:
                _take(new, field.path.split("."), field)


def _is_used(value: Any, steps: Sequence[str]) -> bool:
    if not steps or value is None:
        return value is not None
    if steps[0] == _ITEMS:
        return any(_is_used(item, steps[1:]) for item in value)
    return _is_used(value.get(steps[0]), steps[1:])


def _take(value: Any, steps: Sequence[str], field: Gated) -> None:
    step, rest = steps[0], steps[1:]
    if step == _ITEMS:
        for item in value:
            _take(item, rest, field)
    elif value.get(step) is None:
        return
    elif not rest:
        if not field.with_field or value[step].get(field.with_field):
            del value[step]
    else:
        was_used = bool(value[step])
        _take(value[step], rest, field)
        if field.prunes and was_used and not value[step]:
            del value[step]


def _at(obj: Any, path: Sequence[str]) -> Object:
    for step in path:
        obj = (obj or {}).get(step)
    return obj or {}
