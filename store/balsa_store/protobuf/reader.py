"""Reading etcd's protobuf messages into structs, by a table per message: field number → name, type.

Unknown fields are skipped, as protobuf wants it; what contradicts the table or the format is `Malformed`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Annotated, Any, Literal, get_args, get_origin, get_type_hints

import msgspec

from balsa_base.encodings.protobuf import BYTES, FIXED32, FIXED64, VARINT, Malformed, packed, read_varint
from balsa_store.mvcc.txn import MAX_NESTING

MAX_DEPTH = 2 * (MAX_NESTING + 1)  # of nested messages; a transaction in a transaction costs two

Reader = Callable[[Any, int], Any]  # (wire value, depth) → value


class Field:
    __slots__ = ("kind", "name", "read", "repeated", "wire")

    def __init__(self, name: str, hint: Any) -> None:
        self.name = name
        self.repeated = get_origin(hint) is list
        self.wire, self.read = _reader(get_args(hint)[0] if self.repeated else hint, self.repeated)
        inner = (get_args(hint) or (hint,))[0]
        self.kind = inner if isinstance(inner, type) and issubclass(inner, msgspec.Struct) else None


def _reader(hint: Any, is_repeated: bool) -> tuple[int, Reader]:
    options = [option for option in get_args(hint) if option is not type(None)]
    if get_origin(hint) is Annotated:
        unsigned = any(isinstance(option, msgspec.Meta) and option.ge == 0 for option in options)
        return (VARINT, _as_it_is) if unsigned else (VARINT, _signed)
    if get_origin(hint) is Literal:
        return VARINT, _enumeration(options, is_repeated)
    if options and type(None) in get_args(hint):
        hint = options[0]
    if hint is bytes:
        return BYTES, _as_it_is
    if hint is str:
        return BYTES, _text
    if hint is bool:
        return VARINT, lambda value, depth: value != 0
    if hint is int:
        return VARINT, _signed
    if isinstance(hint, type) and issubclass(hint, msgspec.Struct):
        return BYTES, lambda value, depth: read(hint, value, depth + 1)
    raise TypeError(f"no wire type for {hint!r}")


def _signed(value: int, depth: int) -> int:
    return value - 2**64 if value >= 2**63 else value


def _as_it_is(value: Any, depth: int) -> Any:
    return value


def _enumeration(names: list[str], is_repeated: bool) -> Reader:
    def reader(value: int, depth: int) -> str:
        if value >= len(names):
            if is_repeated:  # etcd ignores a watch filter whose number has no name.
                return str(value)
            raise Malformed("unknown value of an enumeration")
        return names[value]

    return reader


def _text(value: bytes, depth: int) -> str:
    try:
        return value.decode()
    except UnicodeDecodeError:
        raise Malformed("invalid UTF-8") from None


_tables: dict[type[msgspec.Struct], dict[int, Field]] = {}
_of_bytes: dict[type[msgspec.Struct], dict[int, str]] = {}  # the names of plain fields, by one-byte tag
_numbers: dict[type[msgspec.Struct], Mapping[str, int]] = {}


def declare(kind: type[msgspec.Struct], numbers: str) -> None:
    """Register a struct's field numbers, given as "name:number …". The types come from the struct's annotations."""
    _numbers[kind] = {name: int(number) for name, number in (pair.split(":") for pair in numbers.split())}


def _table(kind: type[msgspec.Struct]) -> dict[int, Field]:
    hints = get_type_hints(kind, include_extras=True)
    table = {number: Field(name, hints[name]) for name, number in _numbers[kind].items()}
    _tables[kind] = table
    plain = {number: field.name for number, field in table.items() if hints[field.name] is bytes}
    _of_bytes[kind] = {number << 3 | BYTES: name for number, name in plain.items() if number < 16}
    return table


def read[T: msgspec.Struct](kind: type[T], data: bytes, depth: int = 0) -> T:
    """Decode a message of this kind. Raises Malformed."""
    if depth > MAX_DEPTH:
        raise Malformed("nested too deeply")
    table = _tables.get(kind) or _table(kind)
    names = _of_bytes[kind]
    values: dict[str, Any] = {}
    position = 0
    end = len(data)
    try:
        while position < end:
            tag = data[position]
            if tag in names:  # keys and values, which are most of all fields
                size = data[position + 1]
                start = position + 2
                if size >= 0x80:
                    size, start = read_varint(data, position + 1)
                position = start + size
                values[names[tag]] = data[start:position]
                continue
            position += 1
            if tag >= 0x80:
                tag, position = read_varint(data, position - 1)
            wire = tag & 7
            if wire == BYTES:
                size = data[position]
                position += 1
                if size >= 0x80:
                    size, position = read_varint(data, position - 1)
                value: Any = data[position : position + size]
                position += size
                if position > end:
                    raise Malformed("a field is cut off")
            elif wire == VARINT:
                value = data[position]
                position += 1
                if value >= 0x80:
                    value, position = read_varint(data, position - 1)
            elif wire in (FIXED64, FIXED32):
                value = None
                position += 8 if wire == FIXED64 else 4
            else:
                raise Malformed("unknown wire type")
            field = table.get(tag >> 3)
            if field is None:
                continue
            if field.kind is None or wire != BYTES:
                _store(values, field, wire, value, depth)
            elif field.repeated:  # a transaction has two nested messages for each operation
                values.setdefault(field.name, []).append(read(field.kind, value, depth + 1))
            else:
                values[field.name] = read(field.kind, value, depth + 1)
    except IndexError:
        raise Malformed("the message is cut off") from None
    if position > end:
        raise Malformed("the message is cut off")
    return kind(**values)


def _store(values: dict[str, Any], field: Field, wire: int, value: Any, depth: int) -> None:
    if wire != field.wire:
        if not (field.repeated and wire == BYTES and field.wire == VARINT):
            raise Malformed(f"field {field.name} has the wrong type")
        values.setdefault(field.name, []).extend(field.read(number, depth) for number in packed(value))
    elif field.repeated:
        values.setdefault(field.name, []).append(field.read(value, depth))
    else:
        values[field.name] = field.read(value, depth)
