"""Reading etcd's protobuf messages into structs, by a table per message: field number → name, type.

Unknown fields are skipped, as protobuf wants it; what contradicts the table or the format is `Malformed`.
"""

from collections.abc import Callable, Mapping
from typing import Annotated, Any, Literal, get_args, get_origin, get_type_hints

import msgspec

from balsa_base.encodings.protobuf import Malformed, packed, read_fields
from balsa_store.mvcc.txn import MAX_NESTING

MAX_DEPTH = 2 * (MAX_NESTING + 1)  # of nested messages; a transaction in a transaction costs two

Reader = Callable[[Any], Any]  # wire value → value


class Field:
    """A field has either the `kind` of its nested message, or a function to `read` it, or else its wire value."""

    __slots__ = ("kind", "name", "read", "repeated", "wire")

    def __init__(self, name: str, hint: Any) -> None:
        self.name = name
        self.repeated = get_origin(hint) is list
        hint = get_args(hint)[0] if self.repeated else hint
        if type(None) in get_args(hint):
            hint = next(option for option in get_args(hint) if option is not type(None))
        is_message = isinstance(hint, type) and issubclass(hint, msgspec.Struct)
        self.kind: type[msgspec.Struct] | None = hint if is_message else None
        self.wire, self.read = (bytes, None) if is_message else _reader(hint, self.repeated)


def _reader(hint: Any, is_repeated: bool) -> tuple[type, Reader | None]:
    """Return the type that a value has on the wire, and the function that converts it, if it needs one."""
    if get_origin(hint) is Annotated:
        unsigned = any(isinstance(option, msgspec.Meta) and option.ge == 0 for option in get_args(hint))
        return int, None if unsigned else _signed
    if get_origin(hint) is Literal:
        return int, _enumeration(get_args(hint), is_repeated)
    if hint is bytes:
        return bytes, None
    if hint is str:
        return bytes, _text
    if hint is bool:
        return int, bool
    if hint is int:
        return int, _signed
    raise TypeError(f"no wire type for {hint!r}")


def _signed(value: int) -> int:
    return value - 2**64 if value >= 2**63 else value


def _enumeration(names: tuple[str, ...], is_repeated: bool) -> Reader:
    def reader(value: int) -> str:
        if value >= len(names):
            if is_repeated:  # etcd ignores a watch filter whose number has no name.
                return str(value)
            raise Malformed("unknown value of an enumeration")
        return names[value]

    return reader


def _text(value: bytes) -> str:
    try:
        return value.decode()
    except UnicodeDecodeError:
        raise Malformed("invalid UTF-8") from None


_tables: dict[type[msgspec.Struct], dict[int, Field]] = {}
_numbers: dict[type[msgspec.Struct], Mapping[str, int]] = {}


def declare(kind: type[msgspec.Struct], numbers: str) -> None:
    """Register a struct's field numbers, given as "name:number …". The types come from the struct's annotations."""
    _numbers[kind] = {name: int(number) for name, number in (pair.split(":") for pair in numbers.split())}


def _table(kind: type[msgspec.Struct]) -> dict[int, Field]:
    hints = get_type_hints(kind, include_extras=True)
    table = {number: Field(name, hints[name]) for name, number in _numbers[kind].items()}
    _tables[kind] = table
    return table


def read[T: msgspec.Struct](kind: type[T], data: bytes, depth: int = 0) -> T:
    """Decode a message of this kind. Raises Malformed."""
    if depth > MAX_DEPTH:
        raise Malformed("nested too deeply")
    table = _tables.get(kind) or _table(kind)
    values: dict[str, Any] = {}
    value: Any
    for number, value in read_fields(data):
        field = table.get(number)
        if field is None:
            continue
        if type(value) is not field.wire:
            numbers = _unpacked(field, value)
            values.setdefault(field.name, []).extend(numbers)
            continue
        if field.kind is not None:
            value = read(field.kind, value, depth + 1)  # type: ignore[arg-type]  # The wire type is bytes.
        elif field.read is not None:
            value = field.read(value)
        if not field.repeated:
            values[field.name] = value
        elif field.name in values:
            values[field.name].append(value)
        else:
            values[field.name] = [value]
    return kind(**values)


def _unpacked(field: Field, value: Any) -> list[Any]:
    """Read a packed list of numbers, which is the only value whose wire type may differ from its field's."""
    if not (field.repeated and field.wire is int and type(value) is bytes):
        raise Malformed(f"field {field.name} has the wrong type")
    return list(map(field.read, packed(value))) if field.read else packed(value)
