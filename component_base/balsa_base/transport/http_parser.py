"""HTTP/1.1 responses, bytes in and events out; no sockets here."""

from __future__ import annotations

from functools import partial
from typing import Any

import httptools
import msgspec

from balsa_base.transport.http_syntax import (
    Body,
    Callbacks,
    Chunks,
    Endless,
    body_of,
    parse_response_head,
    read_body,
    response_length,
    split_response,
)

MAX_HEAD_BYTES = 64 * 1024


class Head(msgspec.Struct):
    status: int
    headers: dict[bytes, bytes]  # names in lower case


class Data(msgspec.Struct):
    data: bytes


class End(msgspec.Struct):
    """The message is complete."""


HttpEvent = Head | Data | End


class ResponseParser:
    """Responses with a Content-Length, chunked, or ended by the connection's end. Interim ones are skipped."""

    def __init__(self) -> None:
        self._begun = b""  # the beginning of an incomplete head
        self._body: Body | None = None
        self._whole = _WholeResponses()

    def feed(self, data: bytes) -> list[HttpEvent]:
        """Parse more bytes of HTTP responses into Head, Data and End events. Raises ProtocolError."""
        body = self._body
        if isinstance(body, Chunks) and body.is_between_chunks and (payload := _one_chunk(data)):
            return [Data(payload)]
        is_idle = body is None and not self._begun
        if is_idle and len(data) <= MAX_HEAD_BYTES and (whole := self._whole.parse(data)):
            return [Head(whole[0], whole[1]), Data(whole[2]), End()]
        events: list[HttpEvent] = []
        while data:
            data = self.feed_one(data, events)
        return events

    def feed_one(self, data: bytes, events: list[HttpEvent]) -> bytes:
        """Append the events of at most one HTTP response, and return the bytes left. Raises ProtocolError."""
        while (body := self._body) is None:
            raw, data = split_response(self._begun + data, MAX_HEAD_BYTES)
            if raw is None:
                self._begun = data
                return b""
            self._begun, head = b"", parse_response_head(raw)
            if head.status >= 200 or head.status == 101:
                events.append(Head(head.status, head.headers))
                self._body = body_of(response_length(head), with_payload=True)
        payload, taken = read_body(body, data)
        if payload:
            events.append(Data(payload))
        if body.done:
            events.append(End())
            self._body = None
        return data[taken:]

    def eof(self) -> list[HttpEvent]:
        """Handle the peer's close: return an End event if the response's body runs until the close, and else no
        event, because the response was cut off.
        """
        if not isinstance(self._body, Endless):
            return []
        self._body = None
        return [End()]


class _WholeResponses:
    """A fast path for a read that is exactly one strict response with a length: one call of llhttp."""

    def __init__(self) -> None:
        seen: list[Any] = []  # False where a response begins, its body, True where it ends
        headers: dict[bytes, bytes] = {}

        def on_header(name: bytes, value: bytes) -> None:
            headers[name.lower()] = value.rstrip()

        self._seen, self._headers, self._callbacks = seen, headers, Callbacks()
        self._callbacks.on_header = on_header
        self._callbacks.on_body = seen.append
        self._callbacks.on_message_begin = partial(seen.append, False)
        self._callbacks.on_message_complete = partial(seen.append, True)
        self._parser = httptools.HttpResponseParser(self._callbacks)

    def parse(self, data: bytes) -> tuple[int, dict[bytes, bytes], bytes] | None:
        """Parse `data` as exactly one complete HTTP response with a Content-Length, and return its status, headers
        and body. Return None if it is anything else.
        """
        seen, headers = self._seen, self._headers
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserError, httptools.HttpParserUpgrade:
            seen.clear()
        status, found = self._parser.get_status_code(), None
        is_one = len(seen) == 3 and seen[2] is True and data.startswith(b"HTTP/")
        if is_one and status >= 200 and b"content-length" in headers:
            found = status, headers.copy(), seen[1]
        else:
            self._parser = httptools.HttpResponseParser(self._callbacks)
        seen.clear()
        headers.clear()
        return found


def _one_chunk(data: bytes) -> bytes:
    """Return the payload if `data` is exactly one HTTP chunk, as most reads of a watch are, so llhttp is
    skipped."""
    line, _, rest = data.partition(b"\r\n")
    return rest[:-2] if line == b"%x" % (len(rest) - 2) and rest[-2:] == b"\r\n" else b""
