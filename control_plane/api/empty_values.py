"""The few empty lists and maps for which Kubernetes refuses a request, though it would accept their absence.

Go decodes `[]` and `{}` to something other than nil, and `decode` drops them. These functions put them back into the
decoded object, where validation or admission refuses them. None of them is ever stored.
"""

from __future__ import annotations

from control_plane.api import meta
from control_plane.api.meta import Object

_OF_EPHEMERAL = ("ports", "resizePolicy", "restartPolicyRules")
_OF_RESOURCES = ("limits", "requests", "claims")
_OF_ROOT_SCHEMA = (
    "allOf", "anyOf", "oneOf", "enum", "patternProperties", "definitions", "dependencies", "x-kubernetes-list-map-keys",
)  # fmt: skip


def restore(kind: str, given: Object, decoded: Object) -> None:
    """Restore in `decoded` the empty lists and maps that decoding dropped, so that validation can refuse them.

    `given` is the object of a built-in kind before it was decoded.
    """
    if kind == "HorizontalPodAutoscaler":
        for direction in ("scaleUp", "scaleDown"):
            _copy_empty_values(given, decoded, ("spec", "behavior", direction), ("policies",))
    elif kind == "CustomResourceDefinition":
        for before, after in _paired_items(given, decoded, "versions"):
            if meta.nested(after, "subresources", "status") is not None:
                _copy_empty_values(before, after, ("schema", "openAPIV3Schema"), _OF_ROOT_SCHEMA)
    elif kind == "Pod" and "ephemeralContainers" in decoded.get("spec", ()):
        for before, after in _paired_items(given, decoded, "ephemeralContainers"):
            _copy_empty_values(before, after, (), _OF_EPHEMERAL)
            _copy_empty_values(before, after, ("resources",), _OF_RESOURCES)


def restore_overhead(given: Object, decoded: Object) -> None:
    """Copy an empty `spec.overhead`, which decoding drops, from the pod as `given` to the `decoded`
    one, for admission to see."""
    _copy_empty_values(given, decoded, ("spec",), ("overhead",))


def drop_overhead(pod: Object) -> None:
    """Remove a pod's `spec.overhead`, in place, if it is still empty after admission."""
    if pod["spec"].get("overhead") == {}:
        del pod["spec"]["overhead"]


def _paired_items(given: Object, decoded: Object, key: str) -> list[tuple[Object, Object]]:
    before, after = (meta.nested(each, "spec", key) or () for each in (given, decoded))
    return [(one or {}, other) for one, other in zip(before, after, strict=True)]


def _copy_empty_values(given: Object, decoded: Object, path: tuple[str, ...], keys: tuple[str, ...]) -> None:
    source = meta.nested(given, *path) or {}
    for key in keys:
        if source.get(key) in ([], {}):
            meta.nested(decoded, *path)[key] = type(source[key])()
