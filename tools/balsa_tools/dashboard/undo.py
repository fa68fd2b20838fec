"""Computes the objects that take a change back: the undo of one edit, and the rollback of a workload. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from balsa_control_plane.api import meta
from balsa_control_plane.api.meta import Object
from balsa_launcher.errors import ClusterError

_ABSENT: Any = object()
_OF_THE_SERVER = ("status", "metadata.resourceVersion", "metadata.generation", "metadata.managedFields")
_REVISION = "deployment.kubernetes.io/revision"


def undone(before: Object, after: Object, present: Object) -> Object:
    """Return `present` with the fields that an edit has changed set back, and all other fields as they are. Raises
    ClusterError if somebody has changed one of the edit's fields since."""
    result: Object = _undone(before, after, present, "")
    return result


def _undone(before: Any, after: Any, present: Any, path: str) -> Any:
    if before in (after, present) or path in _OF_THE_SERVER:
        return present
    if present == after and path not in ("", "metadata"):
        return before
    versions = (before, after, present)
    if all(isinstance(each, dict) or each is _ABSENT for each in versions) and present is not _ABSENT:
        return _undone_fields([{} if each is _ABSENT else each for each in versions], path)
    if all(map(_has_names, versions)) and present is not _ABSENT:
        by_name = [{} if each is _ABSENT else {item["name"]: item for item in each} for each in versions]
        if _keeps_order(*by_name[:2]):
            return list(_undone_fields(by_name, path).values())
    raise ClusterError(f"this cannot be undone, since somebody else has changed {path} again")


def _undone_fields(versions: Sequence[Object], path: str) -> Object:
    before, _, present = versions
    names = list(present)
    # A field that comes back gets its old place, because the order of a list such as `env` matters.
    for place, name in enumerate(before):
        if name not in present:
            names.insert(place, name)
    fields = {}
    for name in names:
        old, new, now = (each.get(name, _ABSENT) for each in versions)
        fields[name] = _undone(old, new, now, f"{path}.{name}" if path else name)
    return {name: value for name, value in fields.items() if value is not _ABSENT}


def _has_names(items: Any) -> bool:
    """Tell whether the entries of a list can be told apart by their names, as containers and variables can."""
    if items is _ABSENT:
        return True
    if not isinstance(items, list):
        return False
    names = {item["name"] for item in items if isinstance(item, dict) and isinstance(item.get("name"), str)}
    return len(names) == len(items)


def _keeps_order(before: Object, after: Object) -> bool:
    return [name for name in before if name in after] == [name for name in after if name in before]


def rolled_back(workload: Object, revisions: Sequence[Object]) -> Object:
    """Return a workload with its previous pod template, as `kubectl rollout undo` does. `revisions` are the
    ReplicaSets or ControllerRevisions of its namespace. Raises ClusterError."""
    if workload["spec"].get("paused"):
        raise ClusterError("the rollout is paused; resume it first with `kubectl rollout resume`")
    own = [each for each in revisions if (meta.controller_of(each) or {}).get("uid") == meta.uid_of(workload)]
    templates = map(_template, sorted(own, key=_number, reverse=True))
    previous = next((each for each in templates if each != workload["spec"].get("template")), None)
    if previous is None:
        raise ClusterError("there is no earlier revision to roll back to")
    return workload | {"spec": workload["spec"] | {"template": previous}}


def _number(revision: Object) -> int:
    text = str(revision.get("revision") or meta.annotations(revision).get(_REVISION, ""))
    return int(text) if text.isdecimal() else 0


def _template(revision: Object) -> Object:
    template = dict(revision.get("data", revision)["spec"]["template"])
    template.pop("$patch", None)
    labels = {name: value for name, value in meta.labels(template).items() if name != "pod-template-hash"}
    return template | {"metadata": template["metadata"] | {"labels": labels}}
