"""Warnings about patches that Kubernetes refuses, and that Balsa accepts because an earlier release did."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

import orjson

from control_plane.api.register.patches import (
    DIRECTIVE_AFTER_ORDERED_ITEMS,
    ORDER_OF_DELETED_LIST,
    UNESCAPED_PATCH_TEST,
)
from control_plane.apiserver.patch.dispatch import JSON_PATCH, STRATEGIC_MERGE_PATCH
from control_plane.apiserver.patch.strategic import DELETE, DIRECTIVE, SET_ELEMENT_ORDER_PREFIX

_MAX_KEY_CHARS = 1022  # YAML's limit of 1,024 includes the quotes.
_STRING = re.compile(r'"(?P<text>(?:[^"\\]++|\\.)*+)"?(?P<colon>:?)')


def has_long_key(body: bytes) -> bool:
    """Tell whether an applied JSON body has a key that is too long for Kubernetes, which parses it as YAML."""
    # Such a key covers a whole block, so the search is needed only if some block has no quote.
    block = _MAX_KEY_CHARS // 2
    for start in range(0, len(body) - block, block):
        if body.find(b'"', start, start + block) < 0:
            return body.lstrip()[:1] == b"{" and any(
                string["colon"] and len(string["text"]) > _MAX_KEY_CHARS
                for string in _STRING.finditer(body.decode(errors="replace"))
            )
    return False


def warnings(content_type: str, body: bytes, patch: Any) -> Iterator[str]:
    """Check a patch that has been applied successfully. `patch` is the parsed `body`."""
    if content_type == STRATEGIC_MERGE_PATCH and SET_ELEMENT_ORDER_PREFIX.encode() in body:
        yield from _order_warnings(patch)
    elif content_type == JSON_PATCH and (unescaped := [char for char in b"<>&" if char in body]):
        tested = orjson.dumps([operation.get("value") for operation in patch if operation["op"] == "test"])
        if any(char in tested for char in unescaped):
            yield UNESCAPED_PATCH_TEST.warning()


def _order_warnings(patch: dict[str, Any]) -> Iterator[str]:
    for key, value in patch.items():
        if isinstance(value, str):
            continue
        if (order := patch.get(f"{SET_ELEMENT_ORDER_PREFIX}/{key}")) is not None:
            if value is None:
                yield ORDER_OF_DELETED_LIST.warning(key=key)
            elif _has_directive_after(order, value):
                yield DIRECTIVE_AFTER_ORDERED_ITEMS.warning(key=key)
        for item in value if isinstance(value, list) else [value]:
            if isinstance(item, dict):
                yield from _order_warnings(item)


def _has_directive_after(order: Any, items: Any) -> bool:
    if not (isinstance(items, list) and isinstance(order, list) and order and isinstance(order[-1], dict)):
        return False
    kept = [item for item in items if isinstance(item, dict) and item.get(DIRECTIVE) != DELETE]
    return bool(kept) and DIRECTIVE in kept[-1] and any(order[-1].items() <= item.items() for item in kept)
