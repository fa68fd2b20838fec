"""Checks an applied configuration before it is merged, for undeclared fields, values of the wrong type and
duplicate keys. The messages are those of structured-merge-diff.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from control_plane.api.meta import Object
from control_plane.api.schema import Node
from control_plane.api.schema_types import Type
from control_plane.apiserver.patch.apply.fields import CONTAINERS, Path, child, element_key, is_atomic, show
from control_plane.apiserver.patch.errors import MalformedPatch
from control_plane.apiserver.patch.values import type_name

_STEP = re.compile(r"\[(\d+)\]|\.?([^.\[]+)")
_NOT_DECLARED = "field not declared in schema"
_NUMERIC = ("numeric (int or float)", {"number"})
_EXPECTED = {
    "object": ("map", {"object"}),
    "array": ("list", {"array"}),
    "string": ("string", {"string"}),
    "boolean": ("boolean", {"boolean"}),
    "integer": _NUMERIC,
    "number": _NUMERIC,
    "scalar": ("any scalar", {"string", "number", "boolean"}),
}
_EXAMPLES: tuple[Any, ...] = ({}, [], "", True, 1, 1.5)
_DECLARED_AS = {
    type(example): {"", *(name for name, (_, fitting) in _EXPECTED.items() if type_name(example) in fitting)}
    for example in _EXAMPLES
}
_USUAL_SCALARS = {(str, "string"), (int, "integer"), (bool, "boolean")}


def undeclared(config: Object, node: Node | None, unknown: Iterable[str]) -> list[str]:
    """Return an error message for each unknown field that an apply configuration must not have.
    `unknown` has paths such as `spec.ports[0].foo`."""
    if not (paths := list(unknown)):
        return []
    tolerated = set(_tolerated(config, node, "", False))
    refused = (path for path in paths if tolerated.isdisjoint(_path_prefixes(path)))
    return [f"{_shown(config, node, path)}: {_NOT_DECLARED}" for path in refused]


def _path_prefixes(path: str) -> Iterator[str]:
    return (path[: step.end()] for step in _STEP.finditer(path))


def _tolerated(value: Any, node: Node | None, path: str, is_open: bool) -> Iterator[str]:
    """Yield the paths of the unknown fields that a server-side apply drops without an error.

    These are in an object without properties, or below a schema that preserves unknown fields.
    """
    if node is None:
        return
    is_open = node.preserve_unknown or (is_open and not node.name)
    if isinstance(value, list):
        for index, item in enumerate(value):
            yield from _tolerated(item, node.element, f"{path}[{index}]", is_open)
    for key, inner in value.items() if isinstance(value, dict) else ():
        below = f"{path}.{key}" if path else key
        if node.child(key) is None and (is_open or not node.fields):
            yield below
        yield from _tolerated(inner, node.child(key), below, is_open)


def mistyped(value: Any, node: Node | None, path: str = "") -> Iterator[str]:
    """Yield an error message for each value in a custom object that is not of its schema's type."""
    if node is None or value is None or node.name or _is_well_typed(value, node):
        return
    expected, fitting = _EXPECTED.get(node.declared_type, ("", set()))
    if expected and type_name(value) not in fitting:
        yield f"{path}: expected {expected}, got {type_name(value)}"
    elif isinstance(value, dict):
        for key, inner in value.items():
            yield from mistyped(inner, node.child(key), f"{path}.{key}")
    elif isinstance(value, list):
        for index, item in enumerate(value):
            yield from mistyped(item, node.element, path + _element_label(item, node, str(index)))


def _is_well_typed(value: Any, node: Node) -> bool:
    """Tell quickly whether a value certainly has the types that its schema declares. False
    calls for the full check."""
    if node.declared_type not in _DECLARED_AS.get(type(value), ()):
        return False
    if type(value) is list:
        return node.element is None or all(_is_well_typed(each, node.element) for each in value)
    for key, inner in value.items() if type(value) is dict else ():
        below = node.child(key)
        if below is None or below.name or (type(inner), below.declared_type) in _USUAL_SCALARS:
            continue
        if not _is_well_typed(inner, below):
            return False
    return True


def twice(value: Any, node: Node | None, path: str = "") -> Iterator[str]:
    """Yield a message for each duplicate key in a keyed list, and each duplicate value in a set."""
    for at, key in _find_duplicate_keys(value, node, (), []):
        yield f"{path}{show(at)}: duplicate entries for key {show((key,))}"


def _find_duplicate_keys(
    value: Any, node: Node | None, path: Path, found: list[tuple[Path, str]]
) -> list[tuple[Path, str]]:
    if node is None or node.type is Type.ANY:
        return found
    if isinstance(value, dict):
        for key, inner in value.items():
            if type(inner) is not str and isinstance(inner, CONTAINERS):
                _find_duplicate_keys(inner, node.child(key), (*path, "f:" + key), found)
        return found
    seen: set[str] = set()
    for index, element in enumerate(value):
        key = element_key(element, node) if node.is_keyed else f"i:{index}"
        if key in seen:
            found.append((path, key))
        seen.add(key)
        if isinstance(element, CONTAINERS):
            _find_duplicate_keys(element, node.element, (*path, key), found)
    return found


def message(config: Object, problems: Sequence[str], namespace: str) -> str:
    metadata = config.get("metadata", {})
    name = f"{namespace}/{metadata.get('name', '')}" if namespace else f"/{metadata.get('name', '')}"
    message = problems[0] if len(problems) == 1 else "errors:" + "".join(f"\n  {each}" for each in problems)
    version, kind = config.get("apiVersion", ""), config.get("kind", "")
    version = version if "/" in version else f"/{version}"
    return f"failed to create typed patch object ({name}; {version}, Kind={kind}): {message}"


def _shown(value: Any, node: Node | None, path: str) -> str:
    """Format a field path for an error message, with its list elements named by their keys instead
    of their indices."""
    shown: list[str] = []
    for index, name in _STEP.findall(path):
        if name:
            shown.append(show((f"f:{name}",)))
            value = value.get(name) if isinstance(value, dict) else None
            node = child(node, name)
        else:
            value = value[int(index)] if isinstance(value, list) and int(index) < len(value) else None
            shown.append(_element_label(value, node, index))
            node = node.element if node is not None else None
    return "".join(shown)


def _element_label(element: Any, node: Node | None, index: str) -> str:
    if node is None or is_atomic(node, [element]):
        return f"[{index}]"
    try:
        return show((element_key(element, node),))
    except MalformedPatch:
        return f"[{index}]"
