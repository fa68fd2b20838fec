"""Encodes and decodes whole protobuf messages, with the C extension where it can, and otherwise with
`protobuf_wire`.

A plan describes a message type to the extension, as `native/plan.h` reads it. Messages whose JSON form is no object,
such as times, stay with Python's functions.
"""

from __future__ import annotations

import binascii
from enum import IntEnum
from functools import cache, partial
from typing import Any

import orjson
import pybase64

from balsa_control_plane.api import native
from balsa_control_plane.api import protobuf_wire as wire
from balsa_control_plane.api.protobuf_special import FIELDS_V1

FieldPlan = tuple[str, int, int, int, bool, Any]  # name, number, kind, shape, drop_empty, nested
Plan = tuple[dict[str, FieldPlan], list[FieldPlan | None], list[FieldPlan]]  # by name, by number, inlined

Kind = IntEnum("Kind", "STRING INTEGER BOOLEAN MESSAGE SCALAR SPECIAL UNSUPPORTED", start=0)
Shape = IntEnum("Shape", "SINGLE REPEATED MAP INLINE", start=0)

_EXTENSION_MAX_DEPTH = 64  # MAX_DEPTH of native/walk.h
_KINDS = {"string": Kind.STRING, "int32": Kind.INTEGER, "int64": Kind.INTEGER, "bool": Kind.BOOLEAN}
_plans: dict[str, Plan] = {}


def encode(message: wire.Message, obj: Any) -> bytes:
    if native.extension is not None and not message.special:
        made: bytes = native.extension.encode_message(plan_of(message), obj)
        if made is not NotImplemented:
            return made
    return wire.encode(message, obj)


def encode_json(message: wire.Message, text: bytes) -> bytes:
    """Convert an object's JSON to a protobuf message of this type.
    The C extension does so without parsing it into Python objects."""
    if native.extension is not None and not message.special:
        made: bytes = native.extension.encode_json(plan_of(message), text, orjson.loads)
        if made is not NotImplemented:
            return made
    return encode(message, orjson.loads(text))


def decode(message: wire.Message, data: bytes) -> Any:
    if native.extension is not None and not message.special:
        try:
            made = native.extension.decode_message(plan_of(message), data)
        except wire.TooDeep:  # `_decode_special` counts the depth cautiously
            made = NotImplemented
        if made is not NotImplemented:
            return made
    return wire.decode(message, data, 0)


def plan_of(message: wire.Message) -> Plan:
    if message.name not in _plans:
        made: dict[str, Plan] = {}
        _make(message, made)
        _plans.update(made)  # publish only complete plans: another thread may use them at once
    return _plans[message.name]


def _make(message: wire.Message, made: dict[str, Plan]) -> Plan:
    if known := _plans.get(message.name) or made.get(message.name):
        return known
    fields = message.link().by_number
    plan: Plan = ({}, [None] * (max(fields, default=0) + 1), [])
    # A plan is registered before its fields are made, since types contain themselves.
    by_name, by_number, inlined = made[message.name] = plan
    for number, field in fields.items():
        kind, nested = _kind(field, made)
        by_number[number] = each = (field.name, number, kind, _shape(field), field.drop_empty, nested)
        if field.inline:
            inlined.append(each)
        else:
            by_name[field.name] = each
    return plan


def _shape(field: wire.Field) -> Shape:
    if field.kind == "map":
        return Shape.MAP
    return Shape.REPEATED if field.repeated else Shape.INLINE if field.inline else Shape.SINGLE


def _kind(field: wire.Field, made: dict[str, Plan]) -> tuple[Kind, Any]:
    if field.type == "bytes":
        return Kind.SCALAR, (_from_base64, _to_base64)
    if field.message is None:
        return _KINDS.get(field.type, Kind.UNSUPPORTED), None
    if field.message.special:
        return Kind.SPECIAL, (*_codec(field.message), field.message.name == FIELDS_V1)
    return Kind.MESSAGE, _make(field.message, made)


@cache
def _codec(message: wire.Message) -> tuple[Any, Any]:
    if message.special and message.special.small:
        return partial(wire.encode_small, message.name), partial(wire.decode_small, message.name)
    return partial(wire.encode, message), partial(_decode_special, message)


def _decode_special(message: wire.Message, data: bytes) -> Any:
    """Decode a protobuf message in Python on behalf of the C extension, counting it as nested
    at the extension's limit."""
    return wire.decode(message, data, _EXTENSION_MAX_DEPTH + 1)


def _from_base64(value: str | bytes) -> bytes:
    if isinstance(value, bytes):
        return value
    try:
        return pybase64.b64decode(value, validate=True)  # only the strict decoder uses SIMD
    except binascii.Error:
        return binascii.a2b_base64(value)


def _to_base64(data: bytes) -> str:
    return pybase64.b64encode_as_string(data)
