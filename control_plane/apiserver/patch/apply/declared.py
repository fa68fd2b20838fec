"""What an applied configuration names and its schema does not know, and what it says twice: always an error, in
the words of structured-merge-diff."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from control_plane.api.schema import Node
from control_plane.apiserver.patch.apply.fields import CONTAINERS, Path, child, element_key, is_atomic, show
from control_plane.apiserver.patch.errors import MalformedPatch

Object = dict[str, Any]

_STEP = re.compile(r"\[(\d+)\]|\.?([^.\[]+)")
_NOT_DECLARED = "field not declared in schema"


def undeclared(config: Object, node: Node | None, unknown: Iterable[str]) -> list[str]:
    """`unknown` are paths as decoding reports them (`spec.ports[0].foo`)."""
    return [f"{_shown(config, node, path)}: {_NOT_DECLARED}" for path in unknown]


def twice(value: Any, node: Node | None, path: str = "") -> Iterator[str]:
    """Elements of lists that have the same key, and values that are twice in a set."""
    for at, key in _twice(value, node, ()):
        yield f"{path}{show(at)}: duplicate entries for key {show((key,))}"


def _twice(value: Any, node: Node | None, path: Path) -> Iterator[tuple[Path, str]]:
    if isinstance(value, dict):
        if not is_atomic(node, value):
            for key, inner in value.items():
                if isinstance(inner, CONTAINERS):
                    yield from _twice(inner, child(node, key), (*path, "f:" + key))
        return
    if is_atomic(node, value) or node is None:
        return
    seen: set[str] = set()
    for element in value:
        key = element_key(element, node)
        if key in seen:
            yield path, key
        seen.add(key)
        if isinstance(element, dict):
            yield from _twice(element, node.element, (*path, key))


def message(config: Object, problems: Sequence[str], namespace: str) -> str:
    metadata = config.get("metadata", {})
    name = f"{namespace}/{metadata.get('name', '')}" if namespace else f"/{metadata.get('name', '')}"
    message = problems[0] if len(problems) == 1 else "errors:" + "".join(f"\n  {each}" for each in problems)
    version, kind = config.get("apiVersion", ""), config.get("kind", "")
    version = version if "/" in version else f"/{version}"
    return f"failed to create typed patch object ({name}; {version}, Kind={kind}): {message}"


def _shown(value: Any, node: Node | None, path: str) -> str:
    """The path with its elements named by their keys."""
    shown: list[str] = []
    for index, name in _STEP.findall(path):
        if name:
            shown.append(show((f"f:{name}",)))
            value = value.get(name) if isinstance(value, dict) else None
            node = child(node, name)
        else:
            value = value[int(index)] if isinstance(value, list) and int(index) < len(value) else None
            shown.append(_element(value, node, index))
            node = node.element if node is not None else None
    return "".join(shown)


def _element(element: Any, node: Node | None, index: str) -> str:
    if node is None or is_atomic(node, [element]):
        return f"[{index}]"
    try:
        return show((element_key(element, node),))
    except MalformedPatch:
        return f"[{index}]"
