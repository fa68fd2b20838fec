"""Finds the values of custom objects that Kubernetes refuses, but that earlier releases of Balsa accepted.

They are still accepted, with a warning.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from math import nan
from typing import Any

from control_plane.api import errors
from control_plane.api.errors import FieldError
from control_plane.api.register.custom_resources import CUSTOM_VALUE
from control_plane.api.schema_extensions import EMBEDDED, PRESERVE
from control_plane.apiserver.crd import number_rules, objectmeta, validate

Schema = Mapping[str, Any]

WARNING = CUSTOM_VALUE.text
_NULL_COUNT = "null fields"  # No CEL expression can name a field that has a space.


def is_affected(schema: Schema) -> bool:
    """Tell whether a schema itself has a keyword that `find` looks at."""
    return bool(
        schema.get(EMBEDDED)
        or schema.get("additionalProperties") is False
        or schema.get("multipleOf")
        or None in (schema.get("enum") or ())
    )


def find(value: Any, schema: Schema, path: str = "") -> Iterator[FieldError]:
    """Yield the errors that only Kubernetes finds in a value, which must not be pruned yet."""
    if isinstance(value, dict):
        yield from _find_in_object(value, schema, path)
    elif isinstance(value, list) and schema.get("items"):
        for index, item in enumerate(value):
            yield from find(item, schema["items"], f"{path}[{index}]")
    elif value is None and schema.get("nullable") and None in (schema.get("enum") or ()):
        yield errors.invalid_value(path, None, "null matches no value of an enum")
    elif isinstance(value, float) and number_rules.is_tolerated_multiple(
        value, schema.get("multipleOf") or 0
    ):
        yield errors.invalid_value(path, value, f"should be a multiple of {schema['multipleOf']}")


def _find_in_object(value: dict[str, Any], schema: Schema, path: str) -> Iterator[FieldError]:
    if schema.get("additionalProperties") is False:
        yield from validate.forbidden_properties(value, schema, path)
    if schema.get(EMBEDDED) and path:
        yield from objectmeta.tolerated_errors(value, path)
    for key, item in value.items():
        if child := _field_schema(schema, key):
            yield from find(item, child, f"{path}.{key}" if path else key)


def _field_schema(schema: Schema, key: str) -> Schema:
    child = (schema.get("properties") or {}).get(key, schema.get("additionalProperties"))
    return child if isinstance(child, dict) else {}


def affects_rule(schema: Schema, uses_old_self: bool) -> bool:
    """Tell whether a CEL rule on this schema may fail with the values of `strict_value`."""
    if schema.get("format") == "byte" or (uses_old_self and (schema.get("nullable") or schema.get(PRESERVE))):
        return True
    children = (
        schema.get("items"),
        schema.get("additionalProperties"),
        *(schema.get("properties") or {}).values(),
    )
    return any(affects_rule(child, uses_old_self) for child in children if isinstance(child, dict))


def strict_value(value: Any, schema: Schema) -> Any:
    """Return a copy of a value on which CEL rules fail where they would in Kubernetes.

    There, null fields count when objects are compared, an undeclared 1.0 differs from 1, and bytes are decoded with
    the URL alphabet of base64. Bytes that it cannot decode become NaN, which has no size and equals nothing.
    """
    if isinstance(value, dict):
        fields = {key: strict_value(item, _field_schema(schema, key)) for key, item in value.items()}
        null_count = sum(item is None for item in value.values())
        if null_count and not isinstance(schema.get("additionalProperties"), dict):
            fields[_NULL_COUNT] = null_count
        return fields
    if isinstance(value, list):
        return [strict_value(item, schema.get("items") or {}) for item in value]
    if isinstance(value, str) and schema.get("format") == "byte" and ("+" in value or "/" in value):
        return nan
    return repr(value) if isinstance(value, float) and not schema else value
