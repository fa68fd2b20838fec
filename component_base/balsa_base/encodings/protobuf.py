"""The protobuf wire format: varints, tags and fields. The `…_field` functions omit zero values, as proto3 does.

Schemas are elsewhere: etcd's in `balsa_store/api/grpc/protobuf.py`, Kubernetes' in
`balsa_control_plane/api/protobuf_wire.py`. Those two inline the loop of `fields`, because every request passes
through it (`docs/maintainers/adr/transport.md`).
"""

from __future__ import annotations

VARINT, FIXED64, BYTES, FIXED32 = 0, 1, 2, 5


class Malformed(ValueError):
    """The bytes are not the message they should be."""


def varint(number: int) -> bytes:
    """Encode a number as a protobuf varint; a negative one as its two's complement in 64 bits."""
    if 0 <= number < 0x80:
        return _SHORT[number]
    if 0 < number < 0x4000:  # lengths and revisions have mostly two or three bytes
        return (number & 0x7F | number >> 7 << 8 | 0x80).to_bytes(2, "little")
    if 0 < number < 0x200000:
        return (number & 0x7F | (number & 0x3F80) << 1 | number >> 14 << 16 | 0x8080).to_bytes(3, "little")
    number &= 0xFFFFFFFFFFFFFFFF
    encoded = bytearray()
    while number >= 0x80:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    encoded.append(number)
    return bytes(encoded)


_SHORT = [bytes((number,)) for number in range(0x80)]


def number_field(field: int, value: int) -> bytes:
    return varint(field << 3) + varint(value) if value else b""


def bytes_field(field: int, value: bytes) -> bytes:
    return varint(field << 3 | BYTES) + varint(len(value)) + value if value else b""


def text_field(field: int, value: str) -> bytes:
    return bytes_field(field, value.encode())


def message_field(field: int, value: bytes) -> bytes:
    """Encode a nested message as a protobuf field, even if it is empty."""
    return varint(field << 3 | BYTES) + varint(len(value)) + value


def delimited(tag: bytes, content: bytes) -> bytes:
    """Encode a length-delimited field whose tag is encoded already."""
    size = len(content)
    return tag + (_SHORT[size] if size < 0x80 else varint(size)) + content


def fields(data: bytes) -> list[tuple[int, bytes | int]]:
    """Decode a protobuf message into (field number, value) pairs, skipping fixed-width fields. Raises Malformed."""
    found: list[tuple[int, bytes | int]] = []
    position = 0
    try:
        while position < len(data):
            tag, position = read_varint(data, position)
            if tag & 7 == VARINT:
                number, position = read_varint(data, position)
                found.append((tag >> 3, number))
            elif tag & 7 == BYTES:
                size, start = read_varint(data, position)
                position = start + size
                found.append((tag >> 3, data[start:position]))
            elif tag & 7 in (FIXED64, FIXED32):
                position += 8 if tag & 7 == FIXED64 else 4
            else:
                raise Malformed("unknown wire type")
    except IndexError:
        raise Malformed("a number is cut off") from None
    if position > len(data):
        raise Malformed("a field is cut off")
    return found


def packed(data: bytes) -> list[int]:
    """Decode a packed list of varints. Raises Malformed, and IndexError if it is cut off."""
    numbers, position = [], 0
    while position < len(data):
        number, position = read_varint(data, position)
        numbers.append(number)
    return numbers


def read_varint(data: bytes, position: int) -> tuple[int, int]:
    """Decode a varint; return it and the position after it. Raises Malformed, and IndexError if it is cut off."""
    first = data[position]
    if first < 0x80:
        return first, position + 1
    if data[position + 1] < 0x80:  # most lengths are below 16 KiB
        return first & 0x7F | data[position + 1] << 7, position + 2
    number, shift = first & 0x7F, 7
    while shift < 64:
        position += 1
        byte = data[position]
        number |= (byte & 0x7F) << shift
        if byte < 0x80:
            return number & 0xFFFFFFFFFFFFFFFF, position + 1
        shift += 7
    raise Malformed("integer overflow")
