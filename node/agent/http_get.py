"""One HTTP/1.1 GET over a given socket, for probes and hooks: no pool, no cookies, a bounded body.

Certificates are not checked, as kubelet's probes do not: the address is a pod's, its name unknown.
"""

from __future__ import annotations

import asyncio
import re
import socket
import ssl
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from urllib.parse import quote, unquote_to_bytes, urljoin, urlsplit

from store.component.http_parser import Data, End, Head, HttpEvent, ResponseParser
from store.component.http_syntax import ProtocolError

MAX_BODY_BYTES = 10 * 1024
MAX_REDIRECTS = 10

_PATH_SAFE = "/$&+,:;=@"
_ESCAPED_PATH = re.compile(r"[\w.~/$&+,:;=@!'()*\[\]%-]*", re.ASCII)
_NO_URL = re.compile(r"[\x00-\x1f\x7f]|\A[^?#]*%(?![0-9A-Fa-f]{2})")

Connect = Callable[[str, int], Awaitable[socket.socket]]


@dataclass(frozen=True, slots=True)
class Answer:
    status: int
    location: str
    body: bytes


async def get(connect: Connect, url: str, host: str, headers: Sequence[tuple[str, str]]) -> Answer:
    """Send a GET and follow redirects within the host. A redirect elsewhere is returned as the answer. Raises
    OSError or ValueError if the request fails.
    """
    origin = urlsplit(url).hostname
    for _ in range(MAX_REDIRECTS):
        answer = await _get_once(connect, url, host, headers)
        target = urljoin(url, answer.location.replace(" ", "%20"))
        if not 300 <= answer.status < 400 or not answer.location or urlsplit(target).hostname != origin:
            return answer
        url = target
    raise ValueError(f"stopped after {MAX_REDIRECTS} redirects")


def escaped(target: str) -> str:
    """Escape the path of a probe as Go's `net/url` does. Like the kubelet, treat what is no valid URL as a path."""
    if _NO_URL.search(target):
        return quote(target, _PATH_SAFE)
    path, mark, query = target.partition("#")[0].partition("?")
    if not _ESCAPED_PATH.fullmatch(path):
        path = quote(unquote_to_bytes(path), _PATH_SAFE)
    return path + mark + query


async def _get_once(connect: Connect, url: str, host: str, headers: Sequence[tuple[str, str]]) -> Answer:
    parts = urlsplit(url)
    secure = parts.scheme == "https"
    address, port = parts.hostname or "", parts.port or (443 if secure else 80)
    sock = await connect(address, port)
    try:
        reader, writer = await asyncio.open_connection(
            sock=sock,
            ssl=_unverified() if secure else None,
            server_hostname=(host or address) if secure else None,
        )
    except BaseException:
        sock.close()
        raise
    try:
        writer.write(_request(parts.path or "/", parts.query, host or _authority(address, port), headers))
        await writer.drain()
        return await _answer(reader)
    except ProtocolError as error:
        raise ValueError(str(error)) from error
    finally:
        writer.close()


def _authority(address: str, port: int) -> str:
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


def _request(path: str, query: str, host: str, headers: Sequence[tuple[str, str]]) -> bytes:
    given = {name.lower() for name, _ in headers}
    lines = [f"GET {path}{'?' + query if query else ''} HTTP/1.1"]
    if "host" not in given:
        lines.append(f"Host: {host}")
    lines += [f"{name}: {value}" for name, value in headers]
    lines += ["Connection: close", "", ""]
    return "\r\n".join(lines).encode("latin-1", "replace")


async def _answer(reader: asyncio.StreamReader) -> Answer:
    parser, head, body, ended = ResponseParser(), None, b"", False
    while not ended and len(body) < MAX_BODY_BYTES and (data := await reader.read(MAX_BODY_BYTES)):
        events: list[HttpEvent] = []
        parser.feed_one(data, events)
        head = next((each for each in events if isinstance(each, Head)), head)
        body += b"".join(each.data for each in events if isinstance(each, Data))
        ended = End() in events
    if head is None:
        raise ConnectionError("EOF")
    return Answer(head.status, head.headers.get(b"location", b"").decode("latin-1"), body[:MAX_BODY_BYTES])


def _unverified() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context
