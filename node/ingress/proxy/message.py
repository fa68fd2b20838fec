"""HTTP/1.1 as a proxy sees it: heads are read, bodies pass as they came. Pure.

What two readers could understand differently is refused, in both directions: two lengths, a length beside chunks,
line ends of one byte, spaces around names. So no request can hide in another one (RFC 9112 §11.2).

BadMessage     what came is no HTTP/1.1; `status` is what a client is told
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Protocol

MAX_HEAD_BYTES = 32 * 1024
MAX_CHUNK_LINE_BYTES = 1024
MAX_KNOWN_HEADS = 128  # blocks of headers that are kept as they were read
CHUNKED, UNTIL_CLOSE = -1, -2  # instead of a length

_TOKEN = rb"[!#$%&'*+.^_`|~0-9A-Za-z-]+"
_REQUEST_LINE = re.compile(rb"(%b) ([\x21-\x7e\x80-\xff]+) HTTP/1\.([01])" % _TOKEN)
_STATUS_LINE = re.compile(rb"HTTP/1\.([01]) ([1-9]\d\d)(?: [\t\x20-\x7e\x80-\xff]*)?")
_FIELDS = re.compile(rb"(?>%b:[\t\x20-\x7e\x80-\xff]*\r\n)*+" % _TOKEN)
_HOST = re.compile(rb"(\[[0-9A-Fa-f:.]+\]|[0-9A-Za-z._~%!$&'()*+,;=-]*)(?::\d{0,5})?")
_ABSOLUTE = re.compile(rb"https?://([^/?#]+)([^#]*)", re.IGNORECASE)
_CHUNK = re.compile(rb"([0-9A-Fa-f]{1,15})[ \t]*(?:;[\t\x20-\x7e\x80-\xff]*)?\r\n")

# Of one connection only, or ours to say.
_TAKEN_OUT = frozenset(
    b"host connection keep-alive proxy-connection content-length transfer-encoding upgrade te http2-settings "
    b"forwarded x-real-ip x-forwarded-for x-forwarded-host x-forwarded-port x-forwarded-proto".split()
)
_ANSWER_TAKEN_OUT = frozenset(
    b"connection keep-alive proxy-connection content-length transfer-encoding upgrade".split()
)
_NO_HEADERS = frozenset((b"keep-alive", b"close", b"upgrade"))  # what `Connection` says most often
_NO_OPTIONS: frozenset[bytes] = frozenset()
_ONCE = frozenset((b"host", b"content-length", b"transfer-encoding"))


class BadMessage(Exception):
    def __init__(self, status: int, why: str) -> None:
        super().__init__(why)
        self.status = status


@dataclass(slots=True)
class Request:
    """`lines`: the header lines that go on to the server. `length`: of the body, or CHUNKED."""

    method: bytes
    target: bytes  # path and query
    authority: bytes  # as the client named the server
    host: str  # the same in lower case, without port
    lines: list[bytes]
    length: int
    keep_alive: bool
    minor: int  # of the version: 1.0 or 1.1
    upgrade: bytes = b""  # the protocol that it wants to go on with
    trailers: bool = False  # whether it takes trailers
    waits: bool = False  # the client may wait for leave to send the body


@dataclass(slots=True)
class Response:
    start: bytes
    status: int
    lines: list[bytes]
    length: int  # or CHUNKED, UNTIL_CLOSE
    said_length: bytes | None  # also of a body that is not sent, as for HEAD
    keep_alive: bool
    upgrade: bytes = b""


def read_request(head: bytes) -> Request:
    """`head`: without the empty line that ends it. Raises BadMessage."""
    start, _, rest = head.partition(b"\r\n")
    found = _REQUEST_LINE.fullmatch(start)
    if found is None:
        raise BadMessage(400, "the request line is malformed")
    method, target, minor = found.groups()
    lines, taken, options = _fields(rest, _TAKEN_OUT)
    authority = taken.get(b"host", b"")
    if not target.startswith(b"/") and target != b"*":
        authority, target = _absolute(target)
    host = _HOST.fullmatch(authority)
    if host is None or (minor == b"1" and b"host" not in taken):
        raise BadMessage(400, "the request names no host")
    keep_alive = b"close" not in options if minor == b"1" else b"keep-alive" in options
    return Request(
        method,
        target,
        authority,
        host[1].decode("latin-1").lower(),
        list(lines),
        _length(taken, minor) or 0,
        keep_alive,
        int(minor),
        taken.get(b"upgrade", b"") if b"upgrade" in options and minor == b"1" else b"",
        b"trailers" in taken.get(b"te", b"").lower(),
        b"100-continue" in rest,
    )


def read_response(head: bytes, method: bytes) -> Response:
    """`method`: of the request that it answers. Raises BadMessage."""
    start, _, rest = head.partition(b"\r\n")
    found = _STATUS_LINE.fullmatch(start)
    if found is None:
        raise BadMessage(502, "the status line is malformed")
    status = int(found[2])
    lines, taken, options = _fields(rest, _ANSWER_TAKEN_OUT)
    length = _length(taken, found[1])
    keep_alive = b"close" not in options if found[1] == b"1" else b"keep-alive" in options
    if method == b"HEAD" or status in (204, 304) or status < 200:
        has = 0
    elif length is None:
        has, keep_alive = UNTIL_CLOSE, False
    else:
        has = length
    return Response(
        b"HTTP/1.1" + start[8:],
        status,
        list(lines),
        has,
        taken.get(b"content-length"),
        keep_alive,
        taken.get(b"upgrade", b"") if status == 101 else b"",
    )


@lru_cache(MAX_KNOWN_HEADS)
def _fields(
    rest: bytes, taken_out: frozenset[bytes]
) -> tuple[tuple[bytes, ...], Mapping[bytes, bytes], frozenset[bytes]]:
    """The lines that go on, the values of those that do not, and the connection's options. Cached, because a
    client sends the same headers with most of its requests."""
    if rest and not _FIELDS.fullmatch(rest + b"\r\n"):
        raise BadMessage(400, "a header line is malformed")
    lines: list[bytes] = []
    taken: dict[bytes, bytes] = {}
    for line in rest.split(b"\r\n") if rest else ():
        name, _, value = line.partition(b":")
        name = name.lower()
        if name in taken_out:
            if name in taken:
                if name in _ONCE:
                    raise BadMessage(400, f"the header {name.decode()} is repeated")
                value = taken[name] + b"," + value
            taken[name] = value.strip()
        else:
            lines.append(line)
    options = _options(taken)
    return tuple(_without(lines, options)), taken, options


def _options(taken: dict[bytes, bytes]) -> frozenset[bytes]:
    """What `Connection` says: names of headers of this connection only are among it."""
    text = taken.get(b"connection")
    if not text:
        return _NO_OPTIONS
    return frozenset(each.strip() for each in text.lower().split(b","))


def _without(lines: list[bytes], options: frozenset[bytes]) -> list[bytes]:
    if options <= _NO_HEADERS:
        return lines
    return [line for line in lines if line.partition(b":")[0].lower() not in options]


def _length(taken: Mapping[bytes, bytes], minor: bytes) -> int | None:
    length, encoding = taken.get(b"content-length"), taken.get(b"transfer-encoding")
    if encoding is not None:
        if length is not None or encoding.lower() != b"chunked" or minor == b"0":
            raise BadMessage(400, "the length of the body is ambiguous")
        return CHUNKED
    if length is None:
        return None
    if not length.isdigit() or len(length) > 18:
        raise BadMessage(400, "the Content-Length is no number")
    return int(length)


def _absolute(target: bytes) -> tuple[bytes, bytes]:
    """As for a forward proxy: what it names counts, whatever `Host` says."""
    found = _ABSOLUTE.fullmatch(target)
    if found is None:
        raise BadMessage(400, "the target of the request is no path")
    return found[1], found[2] if found[2].startswith(b"/") else b"/" + found[2]


class Body(Protocol):
    """Finds the end of a body. `payload`: what the last bytes had in them beside the framing, where that is asked
    for."""

    done: bool

    def feed(self, data: bytes) -> int:
        """How many of these bytes belong to it. Raises BadMessage."""


@dataclass(slots=True)
class Counted:
    left: int
    done: bool = field(init=False)

    def __post_init__(self) -> None:
        self.done = self.left == 0

    def feed(self, data: bytes) -> int:
        taken = min(self.left, len(data))
        self.left -= taken
        self.done = self.left == 0
        return taken


@dataclass(slots=True)
class Endless:
    """Ends with its connection."""

    done: bool = False

    def feed(self, data: bytes) -> int:
        return len(data)


class Chunks:
    """size ──▶ data ──▶ gap ──▶ size … size of 0 ──▶ trailers, up to an empty line"""

    __slots__ = ("_left", "_line", "_state", "done", "payload")

    def __init__(self, with_payload: bool = False) -> None:
        self.done = False
        self.payload: list[bytes] | None = [] if with_payload else None
        self._state = "size"
        self._left = 0
        self._line = b""  # the begun one

    def feed(self, data: bytes) -> int:
        at = 0
        while at < len(data) and not self.done:
            if self._state == "data":
                taken = min(self._left, len(data) - at)
                if self.payload is not None:
                    self.payload.append(data[at : at + taken])
                self._left -= taken
                at += taken
                if not self._left:
                    self._state = "gap"
            else:
                at = self._read_line(data, at)
        return at

    def _read_line(self, data: bytes, at: int) -> int:
        end = data.find(b"\n", at) + 1
        self._line += data[at : end or len(data)]
        limit = MAX_HEAD_BYTES if self._state == "trailers" else MAX_CHUNK_LINE_BYTES
        if len(self._line) > limit:
            raise BadMessage(400, "a line between chunks is too long")
        if not end:
            return len(data)
        line, self._line = self._line, b""
        self._take(line)
        return end

    def _take(self, line: bytes) -> None:
        if self._state == "size":
            found = _CHUNK.fullmatch(line)
            if found is None:
                raise BadMessage(400, "the size of a chunk is malformed")
            self._left = int(found[1], 16)
            self._state = "data" if self._left else "trailers"
        elif self._state == "gap":
            if line != b"\r\n":
                raise BadMessage(400, "a chunk does not end where it should")
            self._state = "size"
        elif line == b"\r\n":
            self.done = True
        elif not _FIELDS.fullmatch(line):
            raise BadMessage(400, "a trailer is malformed")


_NO_BODY = Counted(0)  # feeding does not change it


def body_of(length: int) -> Body:
    if not length:
        return _NO_BODY
    if length == CHUNKED:
        return Chunks()
    return Endless() if length == UNTIL_CLOSE else Counted(length)
