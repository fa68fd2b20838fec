"""The C extension reads HTTP heads and forwards responses as the Python code does, or not at all."""

from __future__ import annotations

import gc
import sys
from collections.abc import Callable
from typing import Any
from unittest.mock import Mock, patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from balsa_base.transport.http_syntax import BadMessage
from balsa_control_plane.api import native
from balsa_node.ingress.proxy import message
from balsa_node.ingress.proxy.exchange import Exchange, Forward
from balsa_node.ingress.proxy.interface import Entrance
from balsa_node.ingress.proxy.message import MAX_HEAD_BYTES, read_request, read_response
from balsa_node.ingress.router import Router
from balsa_node.ingress.routes import Destination, Route, Table

pytestmark = pytest.mark.skipif(native.extension is None, reason=native.why_not)

GET = b"GET / HTTP/1.1\r\nHost: a"
REQUESTS = (
    b"PUT /a?b HTTP/1.1\r\nHost: A.b:80\r\nConnection: close\r\nContent-Length: 12\r\nX: y",
    b"GET /a HTTP/1.0\r\nConnection: keep-alive\r\nHost: a",
    b"PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\nExpect: 100-continue\r\nHost: a:12345",
)
WHOLE_REQUESTS = (
    b"GET /a?b HTTP/1.1\r\nX: y\r\nHost: A.b:80\r\nConnection: keep-alive\r\n\r\n",
    b"PUT / HTTP/1.1\r\nHost: a\r\nContent-Length:02\r\n\r\nab",
)
TOLD = b"X-Real-IP: 192.0.2.7\r\n"
TABLE = Table({"": [Route("web", destinations=(Destination("default", "web", 80),))]})
RESPONSES = (
    b"HTTP/1.1 200 OK\r\nX: y\r\nConnection: keep-alive\r\nContent-Length:2\r\n\r\nab",
    b"HTTP/1.1 200 \r\nTransfer-Encoding:chunked\r\n\r\nA\r\n0123456789\r\n0\r\n\r\n",
    b"HTTP/1.1 204 No\r\nContent-Length: 1\r\n\r\n",
)
ODD_BYTES = [bytes([each]) for each in b"\0\t\n\r :;,/_019aFgZ[@`\x7f\x80\xff"]
NAMES = [*sorted(message._TAKEN_OUT), b"x", b"close", b"trailer", b"expect", b"x-forwarded-server"]
VALUES = [
    *b"0 2 02 +2 a a:80 [::1] close Close keep-alive upgrade x close,x chunked Chunked gzip trailers".split(),
    *(b"", b"100-continue", b"9" * 18, b"9" * 20, b"a" * 255, b"a" * 256),
]
BODIES = [
    b"",
    b"ab",
    b"abc",
    b"0\r\n\r\n",
    b"2\r\nab\r\n0\r\n\r\n",
    b"2;x\r\nab\r\n0\r\nX: y\r\n\r\n",
    b"2\r\nab\r\n",
]

lines = st.tuples(
    st.just(b"\r\n"),
    st.sampled_from(NAMES + [each.title() for each in NAMES]),
    st.sampled_from([b": ", b": ", b":", b":  ", b":\t"]),
    st.sampled_from(VALUES),
    st.sampled_from([b"", b"", b"", b" ", b"\t"]),
).map(b"".join)
blocks = st.lists(lines, max_size=3).map(b"".join)
framings = st.sampled_from([b"", b"\r\nContent-Length: 2", b"\r\nTransfer-Encoding: chunked"])


@pytest.fixture(scope="module")
def compared() -> Callable[..., None]:
    def outcome(work: Callable[..., Any], *args: Any) -> Any:
        try:
            return work(*args)
        except BadMessage as error:
            return error.status, str(error)

    def compare(work: Callable[..., Any], *args: Any) -> None:
        found = outcome(work, *args)
        with patch.object(native, "extension", None):
            assert repr(found) == repr(outcome(work, *args)), args

    return compare


class Ends:
    """Stands in for an exchange's client, balancer, pool and server, and notes what the exchange does to them."""

    def __init__(self) -> None:
        self.calls: list[tuple[Any, ...]] = []
        self.transport = self

    def __getattr__(self, name: str) -> Callable[..., Ends]:
        def call(*args: Any) -> Ends:
            self.calls.append((name, *(each for each in args if isinstance(each, bytes | int | str))))
            return self

        return call


def forwarded(request: bytes, *pieces: bytes, answer_lines: Any = None) -> list[tuple[Any, ...]]:
    """Return all that an exchange does when its server sends these pieces."""
    ends = Ends()
    exchange = Exchange(ends, read_request(request), Forward(ends, b"", 1, "web", answer_lines), ends)
    exchange.start(b"")
    for each in pieces:
        if ends.calls[-1][0] not in ("answered", "refuse", "abort"):
            exchange.from_server(each)
    return ends.calls


def check_whole_request(data: bytes) -> bool:
    """Return whether the extension takes `data` as a whole request. If so, Python has to make the same of it."""
    found = native.extension.whole_request(data, TOLD, MAX_HEAD_BYTES)
    if found is NotImplemented:
        return False
    head, _, body = data.partition(b"\r\n\r\n")
    with patch.object(native, "extension", None):
        request, ends = read_request(head), Ends()
    assert (request.keep_alive, request.minor, request.waits, request.length) == (
        True,
        1,
        False,
        len(body),
    ), data
    assert request.method != b"HEAD"
    router = Router(lambda _: ends, lambda: 0.5)
    router.tables = {80: TABLE}
    plan = router.decide(request, Entrance("http", 80, 80), TOLD)
    Exchange(ends, request, plan, ends).start(body)
    calls = {name: args for name, *args in ends.calls}
    path, _, query = request.target.decode("utf-8", "surrogateescape").partition("?")
    routed = (request.host, path, request.method.decode(), query)
    assert found == (*routed, *calls["write"], len(plan.head), *calls["take"]), data
    return True


def neighbours(text: bytes) -> set[bytes]:
    """Return each beginning of a text, and the text with one byte left out, replaced or added."""
    parts = [(text[:at], text[at:]) for at in range(len(text) + 1)]
    changed = {
        left + new + right[cut:] for left, right in parts for new in (b"", *ODD_BYTES) for cut in (0, 1)
    }
    return changed | {left for left, _ in parts}


def test_usual_messages_are_not_left_to_python() -> None:
    with patch.object(message, "parse_request_line", Mock(side_effect=AssertionError)):
        assert [read_request(each).length for each in REQUESTS] == [12, 0, -1]
    with patch.object(message, "_response_fields", Mock(side_effect=AssertionError)):
        assert [read_response(each.split(b"\r\n\r\n")[0], b"GET").length for each in RESPONSES] == [2, -1, 0]
    with patch.object(Exchange, "_pass_head", Mock(side_effect=AssertionError)):
        assert [forwarded(GET, each)[-1] for each in RESPONSES] == [("answered", True)] * 3


@pytest.mark.costly
@pytest.mark.parametrize("head", REQUESTS)
def test_requests_that_differ_by_one_byte(compared, head: bytes) -> None:
    for each in neighbours(head):
        compared(read_request, each)


@pytest.mark.costly
@pytest.mark.parametrize("response", RESPONSES)
def test_responses_that_differ_by_one_byte(compared, response: bytes) -> None:
    for each in neighbours(response):
        compared(forwarded, GET, each)


@pytest.mark.parametrize("data", WHOLE_REQUESTS)
def test_whole_requests_that_differ_by_one_byte(data: bytes) -> None:
    assert check_whole_request(data)
    for each in neighbours(data):
        check_whole_request(each)


@pytest.mark.parametrize("method", b"GET get HEAD OPTIONS TRACE DELETE POST BREW".split())
def test_whole_requests_of_each_method(method: bytes) -> None:
    for rest in (b"\r\n\r\n", b"\r\nContent-Length: 0\r\n\r\n", b"\r\nContent-Length: 2\r\n\r\nab"):
        assert check_whole_request(GET.replace(b"GET", method) + rest) == (method != b"HEAD")


def test_a_request_with_a_long_head_is_left_to_python() -> None:
    assert not check_whole_request((GET + b"\r\nX: ").ljust(MAX_HEAD_BYTES + 1, b"y") + b"\r\n\r\n")


@pytest.mark.costly
def test_each_header_with_each_value(compared) -> None:
    for line in (b"\r\n%b: %b" % (name, value) for name in NAMES for value in VALUES):
        for head in (*REQUESTS, GET, b"GET / HTTP/1.1", b"GET / HTTP/1.0\r\nHost: a"):
            compared(read_request, head + line)
        for data in WHOLE_REQUESTS:
            check_whole_request(data.replace(b"\r\n", line + b"\r\n", 1))
        for response in RESPONSES:
            compared(forwarded, GET, response.replace(b"\r\n", line + b"\r\n", 1))


@pytest.mark.costly
def test_each_byte_in_each_part_of_a_head(compared) -> None:
    for each in (bytes([number]) for number in range(256)):
        for head in (
            b"G? / HTTP/1.1\r\nHost: a",
            b"GET /? HTTP/1.1\r\nHost: a",
            GET + b"?",
            GET + b"\r\nX?: y",
            GET + b"\r\nX: ?y",
        ):
            compared(read_request, head.replace(b"?", each))
        for head in (b"HTTP/1.1 204 O?", b"HTTP/1.1 204 ?K", b"HTTP/1.1 ?04 OK", b"HTTP/1.1 204 OK\r\nX: ?"):
            compared(read_response, head.replace(b"?", each), b"GET")


@pytest.mark.slow
@settings(max_examples=1000)
@given(st.sampled_from([GET, *REQUESTS]), blocks, framings)
def test_drawn_requests(compared, head: bytes, block: bytes, framing: bytes) -> None:
    compared(read_request, head + block + framing)
    for body in BODIES:
        check_whole_request(head + block + framing + b"\r\n\r\n" + body)


@pytest.mark.slow
@settings(max_examples=1000)
@given(st.sampled_from([101, 103, 200, 204, 304, 599]), blocks, framings, st.sampled_from(BODIES))
def test_drawn_responses(compared, status: int, block: bytes, framing: bytes, body: bytes) -> None:
    head = b"HTTP/1.1 %d Why%b%b" % (status, block, framing)
    compared(read_response, head, b"GET")
    compared(forwarded, GET, head + b"\r\n\r\n" + body)


@pytest.mark.parametrize("response", RESPONSES)
def test_the_request_and_the_route_count_for_a_whole_response(compared, response: bytes) -> None:
    unsent = GET + b"\r\nExpect: 100-continue\r\nContent-Length: 1"
    for request in (*REQUESTS, unsent, GET + b"\r\nConnection: close", GET.replace(b"GET", b"HEAD")):
        compared(forwarded, request, response)
    compared(lambda: forwarded(GET, response, answer_lines=lambda lines: [*lines, b"A: b"]))


@pytest.mark.parametrize(
    "before",
    [b"HTTP/1.1 200 OK\r\nX: ", b"HTTP/1.1 200 OK\r\nContent-Length: 999\r\n\r\n"],
    ids=["head", "body"],
)
def test_a_read_within_a_response_is_no_response(compared, before: bytes) -> None:
    compared(forwarded, GET, before, RESPONSES[0])


@pytest.mark.parametrize("excess", range(-1, 3))
def test_the_limit_of_a_head(compared, excess: int) -> None:
    head = b"HTTP/1.1 204 OK\r\nX: ".ljust(MAX_HEAD_BYTES + excess, b"y")
    compared(forwarded, GET, head + b"\r\n\r\n")


def test_nothing_leaks() -> None:
    def blocks_after(rounds: int) -> int:
        for _ in range(rounds):
            for head in (*REQUESTS, REQUESTS[0] + b"\r\n:", b"GET / HTTP/1.1\r\nX: y"):
                native.extension.request_fields(head)
            for data in (*WHOLE_REQUESTS, WHOLE_REQUESTS[0] + b"more"):
                native.extension.whole_request(data, TOLD, MAX_HEAD_BYTES)
            for response in (*RESPONSES, RESPONSES[0] + b"c", b"HTTP/1.1 200 OK\r\nX: y\r\n\r\n"):
                native.extension.response_fields(response.partition(b"\r\n\r\n")[0])
                native.extension.whole_response(response, MAX_HEAD_BYTES)
        gc.collect()
        return sys.getallocatedblocks()

    before = blocks_after(10)
    assert blocks_after(1000) - before < 100
