"""Copies objects for an export, with only the values that `exported_fields.py` chooses. Pure.

Every other value is replaced by `***` and a short tag. Equal values get equal tags within one export, so its
history still shows which field has changed. The key of the tags is not exported, so they do not help to guess a
value.
"""

import base64
import hashlib
from collections.abc import Collection
from typing import Any

from balsa_control_plane.api import meta, schema, skipped_time
from balsa_control_plane.api.meta import Object
from balsa_control_plane.api.schema_nodes import Node
from balsa_control_plane.api.schema_types import Type
from balsa_tools.evidence import exported_fields

_TAG_BYTES = 3
_OBJECT_META = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"
_SKIPPED_TIME = ("ConfigMap", skipped_time.NAMESPACE, skipped_time.NAME)


class Withholder:
    def __init__(self, key: bytes) -> None:
        self._key = key

    def object(self, obj: Object) -> Object:
        group, _, version = str(obj.get("apiVersion", "")).rpartition("/")
        kind = str(obj.get("kind", ""))
        is_built_in = schema.schemas().has_kind(group, version, kind)
        if not is_built_in or group in exported_fields.OF_GROUPS:
            return self._custom(obj, group)
        copy: Object = self._typed(obj, schema.lookup(group, version, kind), is_chosen=False)
        if (kind, meta.namespace_of(obj), meta.name_of(obj)) == _SKIPPED_TIME and "data" in obj:
            copy["data"] = obj["data"]
        if (
            kind == "ControllerRevision" and "data" in obj
        ):  # It is a part of a workload, with the pods' template.
            copy["data"] = self._typed(
                obj["data"], schema.lookup("apps", "v1", "StatefulSet"), is_chosen=False
            )
        return copy

    def arguments(self, argv: Collection[str]) -> list[str]:
        """Copy a command line with only the names of its long flags."""
        parts = (word.partition("=") for word in argv)
        return [
            name + equals + self._withheld(value) if name.startswith("--") else self._withheld(word)
            for word, (name, equals, value) in zip(argv, parts, strict=True)
        ]

    def _custom(self, obj: Object, group: str) -> Object:
        paths = {*exported_fields.OF_ANY_KIND, *exported_fields.OF_GROUPS.get(group, ())}
        copy = {key: self._untyped(value, key, paths) for key, value in obj.items()}
        if "metadata" in obj:
            copy["metadata"] = self._typed(obj["metadata"], schema.definition(_OBJECT_META), is_chosen=False)
            # These paths quote the items of lists that the definition declares as sets.
            for manager in copy["metadata"].get("managedFields") or ():
                manager["fieldsV1"] = {}
        return copy

    def _untyped(self, value: Any, path: str, chosen: Collection[str]) -> Any:
        if path in chosen:
            return value
        if isinstance(value, dict):
            # A dot in a key must not make it pass for a chosen path.
            paths = {key: f"{path}.{key}" if key.isalnum() else "" for key in value}
            return {key: self._untyped(item, paths[key], chosen) for key, item in value.items()}
        if isinstance(value, list):
            return [self._untyped(item, f"{path}.*", chosen) for item in value]
        return self._withheld(value)

    def _typed(self, value: Any, node: Node | None, *, is_chosen: bool) -> Any:
        if node is None or node.type is Type.ANY:
            return self._untyped(value, "", ())
        if isinstance(value, dict) and node.type is Type.STRUCT:
            return {key: self._field(node, key, item) for key, item in value.items()}
        if isinstance(value, dict):
            return {key: self._typed(item, node.element, is_chosen=is_chosen) for key, item in value.items()}
        if isinstance(value, list):
            return [self._typed(item, node.element, is_chosen=is_chosen) for item in value]
        if node.type is Type.BYTES and value:
            return base64.b64encode(self._withheld(value).encode()).decode()
        return self._withheld(value) if node.type is Type.STRING and not is_chosen else value

    def _field(self, struct: Node, key: str, value: Any) -> Any:
        node = struct.fields.get(key)
        if (struct.go_struct, key) == ("ObjectMeta", "annotations") and isinstance(value, dict):
            return {
                name: text if name in exported_fields.ANNOTATIONS else self._withheld(text)
                for name, text in value.items()
            }
        if (struct.go_struct, key) == ("HTTPGetAction", "path") and isinstance(value, str):
            path, separator, query = value.partition("?")
            return f"{path}{separator}{self._withheld(query)}"
        names = exported_fields.MAPS if node is not None and node.type is Type.MAP else exported_fields.TEXTS
        is_chosen = key in names or (struct.go_struct, key) in exported_fields.TEXTS_OF_TYPES
        return self._typed(value, node, is_chosen=is_chosen)

    def _withheld(self, value: Any) -> Any:
        if value is None or value == "" or isinstance(value, bool):
            return value
        data = str(value).encode(errors="replace")
        return f"***{hashlib.blake2s(data, key=self._key, digest_size=_TAG_BYTES).hexdigest()}"
