"""Aggregated servers and the proxy to pods: what the backend is asked, and what the client gets of its answer."""

from http.client import HTTPException
from random import Random
from urllib.parse import parse_qs

import pytest

from tests.peers.api.comparing import plain
from tests.peers.outbound.backend import ADDRESSES, PLAIN_PORT, TLS_PORT, Reply, client_config
from tests.peers.outbound.comparing import compare
from tests.peers.seeds import seeds
from tests.support.waiting import until

_SEGMENTS = (
    "a",
    "a",
    "b.txt",
    "a%20b",
    "a%2Fb",
    "%C3%BC",
    "a+b",
    "a:b",
    "a;b=c",
    "~a",
    "a@b",
    "%25",
    "a%3Fb",
)
_QUERIES = ("", "", "?a=1", "?b=2&a=1&a=3", "?a", "?a=%20+%26", "?a=%C3%BC")
_METHODS = ("GET", "GET", "GET", "HEAD", "POST", "PUT", "PATCH", "DELETE")
_OF_CLIENTS = {
    "Accept": "text/html", "Content-Type": "text/plain", "Cookie": "a=b", "X-Own": "1", "User-Agent": "test",
    "X-Forwarded-For": "198.51.100.1", "X-Remote-User": "eve", "X-Remote-Group": "system:masters",
    "X-Remote-Extra-Scope": "all", "Range": "bytes=0-1", "If-None-Match": '"a"', "Keep-Alive": "timeout=5",
    "Proxy-Authorization": "Basic YTpi", "Origin": "https://example.com",
}  # fmt: skip
_OF_BACKENDS = {
    "Content-Type": ("text/plain", "text/html", "application/json"), "Set-Cookie": ("a=b",), "X-Own": ("1", ""),
    "Location": ("/elsewhere", "relative", "https://example.com/a", "/a%20b?c=d#e"), "ETag": ('"a"',),
    "Cache-Control": ("max-age=5",), "Access-Control-Allow-Origin": ("*",), "Warning": ('299 - "careful"',),
    "Retry-After": ("1",), "Keep-Alive": ("timeout=5",), "WWW-Authenticate": ("Basic",),
}  # fmt: skip
_CODES = (200, 200, 200, 200, 201, 204, 206, 301, 302, 304, 307, 400, 401, 404, 429, 500, 503)
_BODIES = (b"", b"text", b'{"a": 1}', b'<a href="/b">c</a><img src="d">', b"x" * 70_000)


def _case(backend, prefixes):
    def case(side, seed):
        random = Random(seed)
        path = "".join(f"/{choice}" for choice in random.choices(_SEGMENTS, k=random.randint(1, 2)))
        target = random.choice(prefixes) + path + random.choice(("", "", "/")) + random.choice(_QUERIES)
        method = random.choice(_METHODS)
        headers = dict(random.sample(sorted(_OF_CLIENTS.items()), 3))
        body = random.choice(_BODIES) if method in ("POST", "PUT", "PATCH") else None
        given = {
            name: random.choice(choices) for name, choices in _OF_BACKENDS.items() if random.random() < 0.25
        }
        reply = Reply(
            random.choice(_BODIES), random.choice(_CODES), given, random.choice(("length", "chunks"))
        )
        backend.answer = lambda _: reply
        backend.asked = []
        drawn = f"{method} {target} {headers} → {reply.code} {given} {reply.framing} {reply.body[:40]}"
        return drawn, {
            "client": _answer(side, method, target, body, headers),
            "backend": _asked(side, backend),
        }

    return case


def _answer(side, *request) -> dict:
    try:
        answer = side.request(*request)
    except HTTPException:
        return {"code": 0}
    headers = {name.title(): value for name, value in answer.headers.items()}
    shown = {
        name: "<time>" if name == "Date" else plain(value).replace(str(side.port), "PORT")
        for name, value in headers.items()
    }
    return {"code": answer.status, "body": answer.raw[:200].decode().replace(str(side.port), "PORT"), **shown}


def _asked(side, backend) -> dict:
    found = {}
    for asked in backend.asked[:1]:
        path, _, query = asked.target.partition("?")
        query = parse_qs(query, keep_blank_values=True)  # Kubernetes' aggregator sorts it and writes it anew
        found = {"method": asked.method, "path": path, "query": query, "size": len(asked.body)}
        for name, value in asked.headers:
            found.setdefault(name.title(), []).append(value.replace(str(side.port), "PORT"))
    return plain(found)


def test_aggregated_servers(sides, backend) -> None:
    prefixes = [f"/apis/{family}.example.com/v1/namespaces/default/things" for family in ADDRESSES]
    backend.answer = lambda _: Reply({})
    for family, prefix in zip(ADDRESSES, prefixes, strict=True):
        spec = client_config(f"service-{family}", backend.bundle)
        del spec["service"]["path"]
        spec |= {
            "group": f"{family}.example.com",
            "version": "v1",
            "groupPriorityMinimum": 9,
            "versionPriority": 9,
        }
        for side in sides:
            side.create(
                "/apis/apiregistration.k8s.io/v1/apiservices",
                {"metadata": {"name": f"v1.{spec['group']}"}, "spec": spec},
            )
            until(lambda side=side, prefix=prefix: side.request("GET", prefix).status == 200, family)
    compare(sides, seeds(range(500)), _case(backend, prefixes))


@pytest.fixture
def pods(sides) -> list[str]:
    path = "/api/v1/namespaces/default/pods"
    for side in sides:
        for family, address in ADDRESSES.items():
            side.create(
                path, {"metadata": {"name": family}, "spec": {"containers": [{"name": "a", "image": "a"}]}}
            )
            status = {"status": {"podIP": address, "podIPs": [{"ip": address}]}}
            side.request(
                "PATCH", f"{path}/{family}/status", status, {"Content-Type": "application/merge-patch+json"}
            )
    names = [
        name for address in ADDRESSES for name in (f"{address}:{PLAIN_PORT}", f"https:{address}:{TLS_PORT}")
    ]
    return [f"{path}/{name}/proxy" for name in names]


def test_the_proxy_to_pods(sides, backend, pods) -> None:
    compare(sides, seeds(range(500)), _case(backend, pods))
