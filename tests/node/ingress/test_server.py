"""The whole controller between an API in memory and real connections: what users create is what a browser gets."""

from __future__ import annotations

import asyncio
import base64
import random
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from typing import Any

import pytest

from balsa_certs.ca import CertificateAuthority, KeyPair
from balsa_control_plane.api import ingress_classes
from balsa_control_plane.api.meta import Object
from balsa_control_plane.client.gvr import (
    CUSTOM_RESOURCE_DEFINITIONS,
    ENDPOINT_SLICES,
    EVENTS,
    GVR,
    INGRESS_CLASSES,
    INGRESSES,
    NAMESPACES,
    NETWORK_POLICIES,
    PODS,
    SECRETS,
    SERVICES,
)
from balsa_node.ingress.server import IngressServer, Settings
from tests.control_plane.fakeapi import FakeApi
from tests.node.ingress.rig import echo
from tests.support.waiting import eventually

GROUP = "gateway.networking.k8s.io"
GATEWAY_CLASSES = GVR(GROUP, "v1", "gatewayclasses", namespaced=False)
GATEWAYS, HTTP_ROUTES = GVR(GROUP, "v1", "gateways"), GVR(GROUP, "v1", "httproutes")


class World:
    def __init__(self) -> None:
        self.api = FakeApi()
        self.authority = CertificateAuthority.create("test")
        network = f"127.{random.randrange(65, 240)}.{random.randrange(1, 250)}"
        self.address, self.pod = f"{network}.255", f"{network}.7"
        self.http_port, self.https_port = random.sample(range(20000, 30000), 2)
        self._server: IngressServer | None = None
        self._backend: asyncio.Server | None = None
        self._running: asyncio.Task[None] | None = None

    async def start(self) -> None:
        self._backend = await asyncio.start_server(_polite_echo, self.pod, 0)
        self.api.create(INGRESS_CLASSES, ingress_classes.made())
        self.service("web", self._backend.sockets[0].getsockname()[1])
        settings = Settings(self.http_port, self.https_port, self.address)
        self._server = IngressServer(self.api.client(), settings)
        self._running = asyncio.create_task(self._server.run())

    async def stop(self) -> None:
        assert self._server is not None
        assert self._running is not None
        assert self._backend is not None
        self._running.cancel()
        await asyncio.gather(self._running, return_exceptions=True)
        await self._server.stop(0.1)
        self._backend.close()

    def service(self, name: str, port: int) -> None:
        metadata = {"namespace": "default", "name": name}
        self.api.create(SERVICES, {"metadata": metadata, "spec": {"ports": [{"port": 80}]}})
        self.api.create(
            ENDPOINT_SLICES,
            {
                "metadata": {**metadata, "labels": {"kubernetes.io/service-name": name}},
                "addressType": "IPv4",
                "ports": [{"name": "", "port": port, "protocol": "TCP"}],
                "endpoints": [{"addresses": [self.pod], "conditions": {"ready": True}}],
            },
        )

    def ingress(self, service: str = "web", **spec: Any) -> Object:
        backend = {"service": {"name": service, "port": {"number": 80}}}
        paths = [{"path": "/", "pathType": "Prefix", "backend": backend}]
        rules = [{"host": "shop.localhost", "http": {"paths": paths}}]
        metadata = {"namespace": "default", "name": "web"}
        spec = {"ingressClassName": "balsa", "rules": rules, **spec}
        return self.api.create(INGRESSES, {"metadata": metadata, "spec": spec})

    def secret(self, pair: KeyPair) -> Object:
        data = {"tls.crt": pair.cert_pem, "tls.key": pair.key_pem}
        return {
            "metadata": {"namespace": "default", "name": "cert"},
            "type": "kubernetes.io/tls",
            "data": {name: base64.b64encode(value).decode() for name, value in data.items()},
        }

    async def ask(
        self, host: str = "shop.localhost", address: str = "127.0.0.1", port: int = 0, **tls: Any
    ) -> str:
        """The answer; empty when nobody is there."""
        try:
            reader, writer = await asyncio.open_connection(address, port or self.http_port, **tls)
        except OSError:
            return ""
        writer.write(f"GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode())
        answer = await reader.read()
        writer.close()
        return answer.decode()

    async def names(self, host: str) -> list[str]:
        """Return the names in the certificate that a host shows, and who has signed it."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        _, writer = await asyncio.open_connection(
            "127.0.0.1", self.https_port, ssl=context, server_hostname=host
        )
        found = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        writer.close()
        return [
            name for name in ("shop.localhost", "other", "test", "balsa-ingress") if name.encode() in found
        ]

    def events(self) -> dict[str, str]:
        return {each["reason"]: each["message"] for each in self.api.list(EVENTS)}


async def answered(send: Callable[[], Awaitable[Collection[str]]], expected: str) -> None:
    """Ask until that is in the answer; empty: until nobody answers."""
    await eventually(
        send, repr(expected), wanted=lambda answer: expected in answer if expected else not answer
    )


async def _polite_echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        await echo(reader, writer)
    except asyncio.IncompleteReadError:
        writer.close()


@pytest.fixture
async def world() -> AsyncIterator[World]:
    made = World()
    await made.start()
    yield made
    await made.stop()


@pytest.mark.slow
async def test_from_an_ingress_to_an_answer(world: World) -> None:
    """And every place that names the port."""
    assert await world.ask() == ""
    world.ingress()
    await eventually(lambda: "Serving" in world.events())
    assert "GET / HTTP/1.1" in await world.ask()
    assert "no rule routes http://other/" in await world.ask("other")
    assert world.events()["Serving"] == f"Serving http://shop.localhost:{world.http_port}/"
    found = world.api.get(INGRESSES, "web", "default")
    assert found is not None
    (*_, at_home) = found["status"]["loadBalancer"]["ingress"]
    assert at_home == {
        "ip": "127.0.0.1",
        "ports": [
            {"port": 80, "protocol": "TCP", "error": f"balsa.dev/ServedAtPort{world.http_port}"},
            {"port": 443, "protocol": "TCP", "error": f"balsa.dev/ServedAtPort{world.https_port}"},
        ],
    }
    world.api.delete(INGRESSES, "web", "default")
    await answered(world.ask, "")


@pytest.mark.slow
async def test_what_is_missing_is_told(world: World) -> None:
    world.ingress("gone")
    await eventually(lambda: "ServiceNotFound" in world.events())
    assert "there is no service default/gone" in await world.ask()
    assert world.api.get(INGRESSES, "web", "default") is not None
    world.service("gone", 1)
    await answered(world.ask, "does not answer")


async def test_ingresses_of_others(world: World) -> None:
    world.ingress(ingressClassName="nginx")
    world.service("more", 1)
    await asyncio.sleep(0.1)
    assert await world.ask() == ""
    found = world.api.get(INGRESSES, "web", "default")
    assert found is not None
    assert "status" not in found


async def test_certificates(world: World) -> None:
    """One of the cluster's until there is a Secret that can be used; a new one without a break."""
    world.ingress(tls=[{"hosts": ["shop.localhost"], "secretName": "cert"}])
    await eventually(lambda: "CertificateNotUsed" in world.events())
    assert await world.names("shop.localhost") == ["shop.localhost", "balsa-ingress"]
    assert "shop.localhost" not in await world.names("unknown")
    first = world.api.create(SECRETS, world.secret(world.authority.issue_server("shop.localhost", ["other"])))
    await answered(lambda: world.names("shop.localhost"), "test")
    damaged = {**first, "data": {**first["data"], "tls.key": base64.b64encode(b"none").decode()}}
    world.api.update(SECRETS, damaged)
    await answered(lambda: world.names("shop.localhost"), "balsa-ingress")


async def test_policies_hold(world: World) -> None:
    """For the client, whose address is this machine's, also when they come later."""
    world.ingress()
    await answered(world.ask, "GET /")
    world.api.create(NAMESPACES, {"metadata": {"name": "default"}})
    metadata = {"namespace": "default", "name": "web"}
    world.api.create(PODS, {"metadata": metadata, "spec": {"containers": []}, "status": {"podIP": world.pod}})
    policy = world.api.create(NETWORK_POLICIES, {"metadata": metadata, "spec": {"podSelector": {}}})
    await answered(world.ask, "a NetworkPolicy closes service default/web to 127.0.0.1")
    admitted = {"podSelector": {}, "ingress": [{"from": [{"ipBlock": {"cidr": "127.0.0.1/32"}}]}]}
    world.api.update(NETWORK_POLICIES, {**policy, "spec": admitted})
    await answered(world.ask, "GET /")


def definition(resource: str) -> Object:
    return {
        "metadata": {"name": f"{resource}.{GROUP}"},
        "spec": {
            "group": GROUP,
            "names": {"plural": resource},
            "versions": [{"name": "v1", "served": True}],
        },
        "status": {"conditions": [{"type": "Established", "status": "True"}]},
    }


async def test_the_gateway_api_comes_and_goes(world: World) -> None:
    for resource in ("gatewayclasses", "gateways", "httproutes"):
        world.api.create(CUSTOM_RESOURCE_DEFINITIONS, definition(resource))

    def conditions(gvr: GVR, name: str, namespace: str = "default") -> dict[str, str]:
        status = (world.api.get(gvr, name, namespace) or {}).get("status") or {}
        (status, *_) = status.get("parents") or [status]
        return {each["type"]: each["reason"] for each in status.get("conditions") or ()}

    await eventually(lambda: conditions(GATEWAY_CLASSES, "balsa", "") == {"Accepted": "Accepted"})
    listener = {"name": "http", "port": 18080, "protocol": "HTTP"}
    metadata = {"namespace": "default", "name": "gateway", "generation": 1}
    world.api.create(
        GATEWAYS, {"metadata": metadata, "spec": {"gatewayClassName": "balsa", "listeners": [listener]}}
    )
    route = {
        "parentRefs": [{"name": "gateway"}],
        "hostnames": ["shop.localhost"],
        "rules": [{"backendRefs": [{"name": "web", "port": 80}]}],
    }
    world.api.create(HTTP_ROUTES, {"metadata": {"namespace": "default", "name": "web"}, "spec": route})
    await eventually(
        lambda: conditions(HTTP_ROUTES, "web") == {"Accepted": "Accepted", "ResolvedRefs": "ResolvedRefs"}
    )
    assert conditions(GATEWAYS, "gateway") == {"Accepted": "Accepted", "Programmed": "Programmed"}
    gateway = world.api.get(GATEWAYS, "gateway", "default")
    assert gateway is not None
    assert gateway["status"]["addresses"] == [{"type": "IPAddress", "value": world.address}]
    assert gateway["status"]["listeners"][0]["attachedRoutes"] == 1
    assert "GET / HTTP/1.1" in await world.ask(address=world.address, port=18080)
    assert "404" in await world.ask("other", world.address, 18080)
    for resource in ("gatewayclasses", "gateways", "httproutes"):
        world.api.delete(CUSTOM_RESOURCE_DEFINITIONS, f"{resource}.{GROUP}")
    await answered(lambda: world.ask(address=world.address, port=18080), "")
