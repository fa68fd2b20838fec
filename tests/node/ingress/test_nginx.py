"""The class nginx, from an Ingress to what a client gets."""

from __future__ import annotations

import asyncio
import base64
import ssl

import bcrypt
import pytest

from control_plane.api import ingress_classes
from control_plane.client.gvr import INGRESS_CLASSES, INGRESSES, SECRETS
from node.ingress import basic_auth, from_ingress
from node.ingress.proxy.interface import Answer, Entrance
from node.ingress.proxy.message import read_request
from node.ingress.router import Router
from node.ingress.routes import Table
from tests.node.ingress.test_from_ingress import SERVICES, ingress, rule
from tests.node.ingress.test_server import _polite_echo, answered, world  # noqa: F401
from tests.waiting import eventually

PASSWORD = "a long secret of more than 16"
APR1 = "$apr1$abcdefgh$fjElNCDiG9EoflaN1ZrYk."  # by `openssl passwd -apr1`
SECRET = {"data": {"auth": base64.b64encode(f"# users\nann:{APR1}\n".encode()).decode()}}
BASIC = {"auth-type": "basic", "auth-secret": "users", "auth-realm": 'the "shop"\r\nX: y'}


def annotated(annotations, path="/", host="shop", of_class="nginx", **spec):
    made = ingress(
        path, rule(host, (path, "ImplementationSpecific", "web", 80)), ingressClassName=of_class, **spec
    )
    made["metadata"]["annotations"] = {
        ingress_classes.NGINX_PREFIX + key: each for key, each in annotations.items()
    }
    return made


def decide(ingresses, target="/", *lines, host="shop", scheme="http"):
    secrets = {("default", "users"): SECRET, ("other", "users"): SECRET}
    served = from_ingress.read(ingresses, lambda _, name: SERVICES.get(name), lambda *key: secrets.get(key))
    router = Router(lambda _: None, lambda: 0.0)
    router.tables = {80: Table(served.routes)}
    head = "\r\n".join([f"POST {target} HTTP/1.1", f"Host: {host}", *lines]).encode()
    return router.decide(read_request(head), Entrance(scheme, 80, 80), b"")


def status(*arguments, **options):
    return found.status if isinstance(found := decide(*arguments, **options), Answer) else 200


def credentials(text):
    return "Basic " + base64.b64encode(text.encode()).decode()


@pytest.mark.parametrize(
    ("path", "target", "asked", "sent"),
    [
        ("/api(/|$)(.*)", "/$2", "/API/a%20b?x=1", "/a%20b?x=1"),
        ("/api(/|$)(.*)", "/$2", "/api", "/"),
        ("/api", "/", "/api/users", "/"),
        ("/", "/", "/users", "/users"),
        ("/u/(.*)", "/find?name=$1$7", "/u/a&b?x=1", "/find?name=a%26b&x=1"),
        ("/(.*)", "/$1", "/a%0D%3Fb%ff", "/a%0D%3Fb%FF"),
        ("/(.*)", "/a b\r\n/$1", "/c", "/a%20b%0D%0A/c"),
        ("/a/(.*)", "/public/$1", "/a/x/../y", "/public/y"),
    ],
)
def test_rewrite_target(path, target, asked, sent):
    plan = decide([annotated({"rewrite-target": target}, path)], asked)
    assert plan.head.split(b"\r\n")[0] == f"POST {sent} HTTP/1.1".encode()


def test_patterns_count_for_the_whole_host_and_the_longest_wins():
    closed, wide = annotated(BASIC, "/admin"), annotated({"use-regex": "true"}, "/.*")
    assert [status([wide, closed], each) for each in ("/ADMIN/x", "/other")] == [401, 200]


@pytest.mark.parametrize(
    ("annotations", "tls", "options", "location"),
    [
        ({}, True, {}, b"https://shop/a?b"),
        ({}, True, {"scheme": "https"}, None),
        ({}, False, {}, None),
        ({"ssl-redirect": "false"}, True, {}, None),
        ({"force-ssl-redirect": "true"}, False, {}, b"https://shop/a?b"),
        ({"from-to-www-redirect": "true"}, False, {"host": "www.shop"}, b"http://shop/a?b"),
    ],
)
def test_redirects(annotations, tls, options, location):
    found = decide([annotated(annotations, tls=[{"hosts": ["shop"]}] * tls)], "/a?b", **options)
    answer = (found.status, found.lines) if isinstance(found, Answer) else None
    assert answer == (location and (308, b"Location: %b\r\n" % location))


@pytest.mark.parametrize(
    ("size", "length", "expected"),
    [(None, 1 << 20, 200), (None, (1 << 20) + 1, 413), ("2K", 2049, 413), ("0", 1 << 30, 200)],
)
def test_the_size_of_a_body(size, length, expected):
    made = annotated({"proxy-body-size": size} if size else {})
    assert status([made], "/", f"Content-Length: {length}") == expected


def test_how_servers_are_asked():
    plans = [
        decide([annotated(each)])
        for each in ({}, {"secure-backends": "true"}, {"backend-protocol": "grpc", "proxy-read-timeout": "7"})
    ]
    found = [(each.tls, each.http2, each.timeout_s) for each in plans]
    assert found == [(False, False, 60), (True, False, 60), (False, True, 7)]


@pytest.mark.parametrize(
    ("header", "expected"),
    [
        (credentials(f"ann:{PASSWORD}"), 200),
        (credentials("ann:wrong"), 401),
        (credentials(f"bob:{PASSWORD}"), 401),
        (credentials(f"ann:{APR1}"), 401),
        ("Basic ü", 401),
        ("", 401),
    ],
)
def test_basic_authentication(header, expected):
    assert status([annotated(BASIC)], "/", f"Authorization: {header}") == expected


def test_a_realm_stays_text():
    assert decide([annotated(BASIC)]).lines == b'WWW-Authenticate: Basic realm="the shopX: y"\r\n'


@pytest.mark.parametrize("kind", ["$1$", "{SHA}", "{PLAIN}", "bcrypt"])
def test_the_hashes_of_htpasswd(kind):
    hashed = {
        "$1$": b"$1$abcdefgh$9ExDGlQFXaDQNAUFZ5AlN0",
        "{SHA}": b"{SHA}nY7/yuFybADE8O2L3riOFiYFpJ0=",
        "{PLAIN}": b"{PLAIN}" + PASSWORD.encode(),
        "bcrypt": bcrypt.hashpw(PASSWORD.encode(), bcrypt.gensalt(4)).replace(b"$2b$", b"$2y$"),
    }[kind]
    auth = basic_auth.BasicAuth("", basic_auth.parse(b"ann:" + hashed))
    assert [auth.admits(credentials(f"ann:{each}")) for each in (PASSWORD, "")] == [True, False]


@pytest.mark.parametrize("text", [b"", b"ann", b"ann:", b"ann:$2y$13$" + b"a" * 53])
def test_what_is_no_htpasswd_file(text):
    with pytest.raises(ValueError, match="htpasswd"):
        basic_auth.parse(text)


@pytest.mark.parametrize(
    ("annotations", "of_class", "expected"),
    [
        (BASIC | {"auth-secret": "gone"}, "nginx", 503),
        (BASIC | {"auth-secret": "other/users"}, "nginx", 503),
        (BASIC | {"auth-type": "digest"}, "nginx", 503),
        (BASIC | {"proxy-body-size": "much"}, "nginx", 503),
        ({"auth-type": "basic"}, "nginx", 401),
        ({"auth-url": "http://auth"}, "nginx", 501),
        (BASIC, "balsa", 501),
    ],
)
def test_what_cannot_be_protected_is_not_served_by_a_wider_route(annotations, of_class, expected):
    both = [annotated({}), annotated(annotations, "/admin", of_class=of_class)]
    assert status(both, "/admin/x", f"Authorization: {credentials(f'ann:{PASSWORD}')}") == expected


def test_a_pattern_stays_refused_beside_an_invalid_annotation():
    closed = annotated(BASIC | {"auth-secret": "gone", "use-regex": "true"}, "/admin/.*")
    assert status([annotated({}), closed], "/admin/x") == 503


def stand_in(world, annotations, service="web"):  # noqa: F811
    ours = world.api.get(INGRESS_CLASSES, "balsa")
    ours["metadata"]["annotations"][ingress_classes.STANDS_IN_ANNOTATION] = "nginx"
    world.api.update(INGRESS_CLASSES, ours)
    made = annotated(annotations, host="shop.localhost")
    made["metadata"]["name"] = "web"
    made["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]["name"] = service
    world.api.create(INGRESSES, made)


async def test_it_stands_in_until_the_real_class_comes(world):  # noqa: F811
    stand_in(world, BASIC)
    await answered(world.ask, "there is no Secret users")
    world.api.create(
        SECRETS, {"metadata": {"namespace": "default", "name": "users"}, "type": "Opaque", **SECRET}
    )
    await answered(world.ask, "401 Unauthorized")
    real = {"metadata": {"name": "nginx"}, "spec": {"controller": "k8s.io/ingress-nginx"}}
    world.api.create(INGRESS_CLASSES, real)
    await eventually(lambda: not world.api.get(INGRESSES, "web", "default")["status"]["loadBalancer"])


async def test_a_server_that_speaks_tls(world, tmp_path):  # noqa: F811
    pair = world.authority.issue_server("any", ["any"])
    (file := tmp_path / "pair").write_bytes(pair.cert_pem + pair.key_pem)
    (context := ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)).load_cert_chain(file)
    async with await asyncio.start_server(_polite_echo, world.pod, 0, ssl=context) as server:
        world.service("secure", server.sockets[0].getsockname()[1])
        stand_in(world, {"backend-protocol": "HTTPS"}, "secure")
        await answered(world.ask, "GET / HTTP/1.1")


async def test_a_body_in_chunks_has_the_limit_too(world):  # noqa: F811
    stand_in(world, {"proxy-body-size": "1k"})
    await answered(world.ask, "200 OK")
    reader, writer = await asyncio.open_connection("127.0.0.1", world.http_port)
    head = b"POST / HTTP/1.1\r\nHost: shop.localhost\r\nTransfer-Encoding: chunked\r\n\r\n"
    writer.write(head + b"800\r\n" + b"x" * 2048 + b"\r\n0\r\n\r\n")
    assert (await reader.readline()).startswith(b"HTTP/1.1 413")
    writer.close()
