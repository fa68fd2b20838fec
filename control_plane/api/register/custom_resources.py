"""The differences from Kubernetes in custom resources and their definitions."""

from __future__ import annotations

from http import HTTPStatus

from control_plane.api.register.difference import Difference

DEFAULT_WITH_UNTYPED_FORMAT = Difference(
    "default-with-untyped-format",
    kubernetes=(
        "refuses a default in a CustomResourceDefinition if an `allOf`, `anyOf` or `oneOf` gives it a "
        "format such as `int32`, unless the default is a string or a list"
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
        "fails the CEL rule `self == oldSelf` if a null field is removed, or if a field that the schema "
        "does not declare changes from `1` to `1.0`. It also fails a rule that reads a `format: byte` value "
        "that contains `+` or `/`."
    ),
    balsa="treats the old and new values as equal, and decodes base64 that contains `+` or `/`",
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
    balsa="deletes the objects without converting them",
    text="Kubernetes needs the conversion webhook to delete objects that are stored in an earlier version",
    condition="if objects are stored in several API versions",
)
DELETION_WITH_UNREADABLE_OBJECTS = Difference(
    "deletion-with-unreadable-objects",
    kubernetes="keeps a deleted CustomResourceDefinition while one of its stored objects cannot be read",
    balsa="may finish the deletion, and leave that object in the store",
    text="some stored objects cannot be read, so Kubernetes would not finish this deletion",
)
