"""Merging an applied configuration into the live object, and taking out what nobody applies any more.

Nothing is changed in place.
"""

from __future__ import annotations

from typing import Any

from control_plane.api.schema import Node
from control_plane.apiserver.patch.apply.fields import (
    CONTAINERS,
    Path,
    child,
    element_key,
    is_atomic,
    with_containers,
)

Object = dict[str, Any]


def merge(live: Any, applied: Any, node: Node | None) -> Any:
    """The live value with everything that is applied."""
    if isinstance(live, dict) and isinstance(applied, dict) and not is_atomic(node, applied):
        merged = dict(live)
        for key, value in applied.items():
            if value is None and live.get(key) and not is_atomic(child(node, key), live[key]):
                continue  # a null adds no members, and takes none away
            is_deep = key in live and isinstance(value, CONTAINERS)
            merged[key] = merge(live[key], value, child(node, key)) if is_deep else value
        return merged
    if isinstance(live, list) and isinstance(applied, list) and node and not is_atomic(node, applied):
        return _merge_list(live, applied, node)
    return applied


def _merge_list(live: list[Any], applied: list[Any], node: Node) -> list[Any]:
    """Applied elements in their order; elements of the live list alone keep their place among them."""
    old = {element_key(element, node): element for element in live}
    new = {element_key(element, node): element for element in applied}
    pending = list(new)
    result: list[Any] = []

    def emit(key: str) -> None:
        element = new[key]
        both = key in old and isinstance(element, dict)
        result.append(merge(old[key], element, node.element) if both else element)

    for key, element in old.items():
        if key not in new:
            result.append(element)
            continue
        while key in pending:
            emit(pending.pop(0))
    for key in pending:
        emit(key)
    return result


def remove(value: Any, paths: set[Path], node: Node | None, at: Path = ()) -> Any:
    """The value without what stands at these paths."""
    return _remove(value, paths, with_containers(paths), node, at)


def _remove(value: Any, paths: set[Path], above: set[Path], node: Node | None, at: Path) -> Any:
    if (at and at not in above) or is_atomic(node, value):
        return value
    if isinstance(value, dict):
        left = {
            key: _remove(inner, paths, above, child(node, key), path)
            for key, inner in value.items()
            if (path := (*at, "f:" + key)) not in paths
        }
        return _Emptied() if value and not left and at not in ((), ("f:metadata",)) else left
    assert node is not None, "a list that is not atomic is declared"
    named = ((element, (*at, element_key(element, node))) for element in value)
    return [_remove(each, paths, above, node.element, path) for each, path in named if path not in paths]


class _Emptied(dict[str, Any]):
    """A map that has lost its last member."""


def without_emptied(value: Any, keeps: bool = False) -> Any:
    """Drop the maps that `remove` has emptied, or with `keeps` make them plain ones. Who owned one keeps it, so
    settle the owners first."""
    if isinstance(value, dict):
        kept = (key for key, inner in value.items() if keeps or not isinstance(inner, _Emptied))
        return {key: without_emptied(value[key], keeps) for key in kept}
    return [without_emptied(each, keeps) for each in value] if isinstance(value, list) else value
