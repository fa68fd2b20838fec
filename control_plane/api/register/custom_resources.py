"""The differences from Kubernetes in custom resources and their definitions."""

from __future__ import annotations

from http import HTTPStatus

from control_plane.api.register.difference import Difference

DEFAULT_WITH_UNTYPED_FORMAT = Difference(
    "default-with-untyped-format",
    kubernetes=(
        "refuses a default other than a string or list if an `allOf`, `anyOf` or `oneOf` gives it a format "
        "such as `int32`"
    ),
    balsa="accepts it",
    text="Kubernetes refuses a default that is checked against a format inside allOf, anyOf or oneOf",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
CUSTOM_VALUE = Difference(
    "custom-value",
    kubernetes=(
        "refuses these values in a custom object: fields under `additionalProperties: false`, an invalid "
        "namespace, finalizer or owner in an embedded resource, `null` for an `enum` that lists `null`, and "
        "some multiples because of rounding, such as 0.29 for `multipleOf: 0.01`"
    ),
    balsa="accepts them. It prunes such fields, unless the schema preserves unknown fields.",
    text="Balsa accepts this, but Kubernetes refuses it",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
CEL_RULE_VALUE = Difference(
    "cel-rule-value",
    kubernetes=(
        "fails the CEL rule `self == oldSelf` if a null field disappears or an undeclared `1` becomes "
        "`1.0`, and fails a rule that reads a `format: byte` value with `+` or `/`"
    ),
    balsa="sees no change, and decodes the value",
    text=(
        "Balsa accepts this, but Kubernetes refuses it, since its rules count null fields, tell an "
        "undeclared 1.0 from 1, and cannot read base64 with + or /"
    ),
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
DELETION_WITHOUT_CONVERSION = Difference(
    "deletion-without-conversion",
    kubernetes=(
        "converts the objects of a deleted CustomResourceDefinition, so a failing webhook blocks the deletion"
    ),
    balsa="deletes them in their stored version",
    text="Kubernetes needs the conversion webhook to delete objects that are stored in an earlier version",
    condition="if several versions are stored",
)
DELETION_WITH_UNREADABLE_OBJECTS = Difference(
    "deletion-with-unreadable-objects",
    kubernetes="keeps a deleted CustomResourceDefinition while one of its stored objects cannot be read",
    balsa="may finish the deletion, and leave that object in the store",
    text="some stored objects cannot be read, so Kubernetes would not finish this deletion",
)
