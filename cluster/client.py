"""Ask the processes of a cluster over HTTPS, with blocking requests, as short-lived commands need them."""

from __future__ import annotations

import http.client
import ssl
from collections.abc import Mapping
from functools import cached_property
from typing import Any
from urllib.parse import urlsplit

import orjson

from certs import tls
from certs.kubeconfig import KubeConfig
from cluster.cluster_spec import ClusterSpec
from cluster.home import Home
from store.component.overload import stretched

REQUEST_TIMEOUT_S = 5.0
FAILURES = (OSError, http.client.HTTPException)


class ClusterClient:
    """A client of all processes of a cluster, with the administrator's certificates."""

    def __init__(self, home: Home, spec: ClusterSpec) -> None:
        self.home = home
        self.spec = spec

    @cached_property
    def store_context(self) -> ssl.SSLContext:
        return store_context(self.home)

    @cached_property
    def api_context(self) -> ssl.SSLContext:
        return KubeConfig.load(self.home.admin).ssl_context()

    def api(self, path: str) -> tuple[Any, str]:
        """Return what the apiserver answers, or why there is no answer."""
        return self._document(f"{self.spec.server()}{path}", self.api_context)

    def change(self, method: str, path: str, body: Mapping[str, Any] | None = None) -> tuple[int, str]:
        """Write to the API; the status and, of a refusal, the message. Raises `FAILURES`."""
        url, data = f"{self.spec.server()}{path}", orjson.dumps(body) if body is not None else None
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        status, answer = request(method, url, self.api_context, data, {"Content-Type": kind})
        return status, "" if status < 400 else str(orjson.loads(answer).get("message", ""))

    def store(self, url: str) -> tuple[Any, str]:
        """Return what a member of the store answers, or why there is no answer."""
        return self._document(url, self.store_context)

    def not_ready(self, port: int, path: str = "/readyz") -> str:
        """Say why the process with this port is not ready; empty when it is."""
        try:
            status, body = get(f"https://127.0.0.1:{port}{path}", self.api_context)
        except FAILURES as error:
            return f"no answer yet ({error!r})"
        return "" if status == 200 else body.decode(errors="replace")

    def _document(self, url: str, context: ssl.SSLContext) -> tuple[Any, str]:
        try:
            status, body = get(url, context)
            document = orjson.loads(body)
        except (*FAILURES, orjson.JSONDecodeError) as error:
            return None, f"no answer yet ({error!r})"
        return (document, "") if status == 200 else (None, document.get("message", f"HTTP {status}"))


def store_context(home: Home) -> ssl.SSLContext:
    """Make the TLS context with the store's client certificate."""
    return tls.client_context(
        home.pki / "store-ca.crt", home.pki / "store-client.crt", home.pki / "store-client.key"
    )


def get(url: str, context: ssl.SSLContext) -> tuple[int, bytes]:
    """Send a GET, and return status and body. Raises OSError, http.client.HTTPException."""
    return request("GET", url, context)


def request(
    method: str,
    url: str,
    context: ssl.SSLContext,
    body: bytes | None = None,
    headers: Mapping[str, str] | None = None,
) -> tuple[int, bytes]:
    """Send one request, and return status and body. Raises OSError, http.client.HTTPException."""
    parts = urlsplit(url)
    connection = http.client.HTTPSConnection(
        parts.hostname or "", parts.port, timeout=stretched(REQUEST_TIMEOUT_S), context=context
    )
    try:
        connection.request(method, f"{parts.path}?{parts.query}", body=body, headers=headers or {})
        answer = connection.getresponse()
        return answer.status, answer.read()
    finally:
        connection.close()
