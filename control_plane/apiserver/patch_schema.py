"""The patch metadata of a kind, read from its schema nodes, in the shape that strategic merge asks for."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache

from control_plane.api import schema
from control_plane.api.register.patches import MERGE_INTO_FREE_FORM_FIELD
from control_plane.api.registry import Resource
from control_plane.api.schema import Node
from control_plane.api.schema_types import Type
from control_plane.apiserver.patch.meta import RETAIN_KEYS, FieldMeta

GVK = tuple[str, str, str]


class NodeSchema:
    __slots__ = ("_node", "_warn")

    def __init__(self, node: Node, warn: Callable[[str], None] | None = None) -> None:
        self._node = node
        self._warn = warn

    def field(self, name: str) -> FieldMeta | None:
        # A merge asks only about a map or list that both sides have. Kubernetes can answer that only for a struct.
        if self._node.type is not Type.STRUCT and self._warn:
            self._warn(MERGE_INTO_FREE_FORM_FIELD.warning(name=name))
        child = self._node.child(name)
        if child is None:
            return None
        strategy = next((each for each in child.patch_strategy if each != RETAIN_KEYS), "")
        inner = child
        while inner.type is Type.ARRAY and inner.element is not None:
            inner = inner.element
        return FieldMeta(strategy, child.patch_merge_key, NodeSchema(inner, self._warn))


@lru_cache(maxsize=512)
def of_kind(gvk: GVK) -> NodeSchema | None:
    """Return a kind's patch schema, or None if it has no built-in schema.

    A custom resource takes no strategic merge patch.
    """
    node = schema.lookup(*gvk)
    return NodeSchema(node) if node is not None else None


def node_of(resource: Resource) -> Node | None:
    """Return the schema that says how a resource's lists and maps merge in a server-side apply."""
    return resource.custom_kind.node if resource.custom_kind is not None else schema.lookup(*resource.gvk)


def of_resource(resource: Resource, warn: Callable[[str], None] | None = None) -> NodeSchema | None:
    node = None if resource.custom else schema.lookup(*resource.gvk)
    return NodeSchema(node, warn) if node is not None else None
