"""Decodes the headers of a gRPC call, and encodes the few header blocks that a gRPC server sends.

A client repeats its headers, so that a block is mostly a few indexes into the table that both sides keep.
While that table does not change, equal blocks mean equal headers: they are decoded once. What we write is
literal, without a table.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import quote

from balsa_base.transport.hpack_decoder import Field, HpackDecoder
from balsa_base.transport.http2_frames import literal
from balsa_base.transport.proxying import CONNECTION_HEADERS

MAX_BLOCK_BYTES = 16 * 1024  # compressed
MAX_LIST_BYTES = 64 * 1024  # decompressed
MAX_CACHED_BLOCKS = 64
MAX_GRPC_MESSAGE_BYTES = 4096


class MalformedRequest(Exception):
    """The block can be read, but is no HTTP/2 request; only its stream is lost."""


@dataclass(frozen=True, slots=True)
class Head:
    """The headers of one request; names are lower case."""

    method: bytes
    path: bytes
    headers: Mapping[bytes, bytes]


class HeaderDecoder:
    def __init__(self) -> None:
        self._decoder = HpackDecoder(MAX_LIST_BYTES)
        self._cache: dict[bytes, Head] = {}

    def decode(self, block: bytes) -> Head:
        """Decode a request's header block, with a cache. Raises BadBlock or MalformedRequest."""
        cached = self._cache.get(block)
        if cached is not None:
            return cached
        before = self._decoder.changes
        fields = self._decoder.decode(block)
        unchanged = self._decoder.changes == before
        if not unchanged:
            self._cache.clear()
        head = _request(fields)
        if unchanged and len(self._cache) < MAX_CACHED_BLOCKS:
            self._cache[block] = head
        return head

    def skip(self, block: bytes) -> None:
        """Decode and discard a refused request's block, since it still changes the HPACK table. Raises BadBlock."""
        self._decoder.decode(block)
        self._cache.clear()


def _request(fields: list[Field]) -> Head:
    pseudo: dict[bytes, bytes] = {}
    headers: dict[bytes, bytes] = {}
    for name, value in fields:
        if name.startswith(b":"):
            if headers or name in pseudo:
                raise MalformedRequest("pseudo-headers come first, and once")
            pseudo[name] = value
        elif name in CONNECTION_HEADERS or name != name.lower() or not name:
            raise MalformedRequest("a header that HTTP/2 does not allow")
        else:
            headers[name] = headers[name] + b"," + value if name in headers else value
    if not pseudo.keys() >= {b":method", b":path", b":scheme"}:
        raise MalformedRequest("a pseudo-header is missing")
    return Head(pseudo[b":method"], pseudo[b":path"], headers)


STATUS_200 = b"\x88"
RESPONSE = STATUS_200 + literal(b"content-type", b"application/grpc")
TRAILERS_OK = literal(b"grpc-status", b"0") + literal(b"grpc-message", b"")


def trailers(code: int, message: str) -> bytes:
    text = quote(message[:MAX_GRPC_MESSAGE_BYTES], safe=" !\"#$&'()*+,-./:;<=>?@[\\]^_`{|}~")
    return literal(b"grpc-status", str(code).encode()) + literal(b"grpc-message", text.encode())


def refusal(status: int) -> bytes:
    """Return the header block of an empty response with this HTTP status, to refuse a request that is not gRPC."""
    return literal(b":status", str(status).encode()) + literal(b"content-length", b"0")
