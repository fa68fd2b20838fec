"""Blocking HTTPS clients for the processes of a cluster, as short-lived commands need them.

`other_servers` sends requests to the agents of the control-plane machines.
"""

import ssl
import time
from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property
from typing import TYPE_CHECKING, Any

import orjson

from balsa_certs import tls
from balsa_certs.errors import Unreadable
from balsa_control_plane.client.blocking import connection
from balsa_control_plane.client.blocking.connection import FAILURES as FAILURES
from balsa_control_plane.client.blocking.connection import REQUEST_TIMEOUT_S as REQUEST_TIMEOUT_S
from balsa_control_plane.client.blocking.connection import request as request
from balsa_launcher.cluster_spec import ClusterSpec
from balsa_launcher.errors import ClusterError
from balsa_launcher.home import Home
from balsa_launcher.store_access import StoreAccess
from balsa_launcher.wording import failure
from balsa_store import certificate_login, own_client

if TYPE_CHECKING:
    from balsa_certs.kubeconfig import KubeConfig

# This applies where a user waits for the answer; `health.guarded` ends a hopeless wait.
ANSWER_TIMEOUT_S = 30.0
_KEPT_S = 1.0  # a connection is reused this long, since a new one may reach an API server that is ready


class ClusterClient:
    """A client of all processes of a cluster, with the administrator's certificates."""

    def __init__(self, home: Home, spec: ClusterSpec, timeout_s: float = REQUEST_TIMEOUT_S) -> None:
        self._timeout_s = timeout_s
        self.home = home
        self.spec = spec

    @cached_property
    def store_context(self) -> ssl.SSLContext:
        return self.store_access.context()

    @property
    def store_access(self) -> StoreAccess:
        return StoreAccess.of(self.home, self.spec)

    @cached_property
    def api_context(self) -> ssl.SSLContext:
        """Make the administrator's TLS context from the files that the kubeconfig is made of, which needs no YAML.
        The kubeconfig serves while these are damaged, or half renewed."""
        pki = self.home.pki
        with suppress(Unreadable):
            return tls.client_context(pki / "ca.crt", pki / "admin.crt", pki / "admin.key")
        from balsa_certs.kubeconfig import KubeConfig

        return KubeConfig.load(self.home.admin).ssl_context()

    def api(self, path: str) -> tuple[Any, str]:
        """GET a path from the API server, and return the decoded JSON and "", or None and the reason for the
        failure.
        """
        return self._get_json_or_reason(f"{self.spec.server()}{path}", self.api_context)

    def change(self, method: str, path: str, body: Mapping[str, Any] | None = None) -> tuple[int, str]:
        """Send a write to the API, and return the status and, if it is refused, the message. Raises `FAILURES`."""
        url = f"{self.spec.server()}{path}"
        data = orjson.dumps(body) if body is not None else None
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        status, answer = request(method, url, self.api_context, data, {"Content-Type": kind})
        return status, "" if status < 400 else str(orjson.loads(answer).get("message", ""))

    def store(self, url: str) -> tuple[Any, str]:
        """GET a URL from a member of the store, and return the decoded JSON and "", or None and the reason
        for the failure."""
        return self._get_json_or_reason(url, self.store_context)

    def of_process(self, name: str, path: str) -> tuple[Any, str]:
        """GET a path from a process of this machine, and return what `api` would."""
        return self._get_json_or_reason(f"https://127.0.0.1:{self.spec.ports[name]}{path}", self.api_context)

    def not_ready(self, port: int, path: str = "/readyz") -> str | None:
        """GET the health path of the local process at this port, and return why it is not ready, or None if it
        is."""
        try:
            status, body = self._get(f"https://127.0.0.1:{port}{path}", self.api_context, REQUEST_TIMEOUT_S)
        except FAILURES as error:
            return f"no answer yet ({failure(error)})"
        return None if status == 200 else body.decode(errors="replace").strip() or f"HTTP {status}"

    def kept_connections(self) -> connection.Kept | None:
        """Return the connections that the next request may reuse, or None if each request has its own."""
        return None

    def _get_json_or_reason(self, url: str, context: ssl.SSLContext) -> tuple[Any, str]:
        try:
            status, body = self._get(url, context, self._timeout_s)
            document = orjson.loads(body)
        except (*FAILURES, orjson.JSONDecodeError) as error:
            return None, f"no answer yet ({failure(error)})"
        return (document, "") if status == 200 else (None, document.get("message", f"HTTP {status}"))

    def _get(self, url: str, context: ssl.SSLContext, timeout_s: float) -> tuple[int, bytes]:
        return request("GET", url, context, timeout_s=timeout_s, kept=self.kept_connections())


class PollingClient(ClusterClient):
    """A client for many requests in a row. It keeps its connections for a moment, since a TLS handshake costs ten
    times as much as a small request."""

    def __init__(self, home: Home, spec: ClusterSpec, timeout_s: float = REQUEST_TIMEOUT_S) -> None:
        super().__init__(home, spec, timeout_s)
        self._kept: connection.Kept = {}
        self._kept_until_s = 0.0

    def close(self) -> None:
        connection.close_all(self._kept)

    def kept_connections(self) -> connection.Kept:
        if time.monotonic() >= self._kept_until_s:
            self.close()
            self._kept_until_s = time.monotonic() + _KEPT_S
        return self._kept


class Refused(ClusterError):
    """A server has answered with an error. `resource` is what its details name, such as "namespaces"."""

    def __init__(self, status: int, message: str, resource: str = "") -> None:
        super().__init__(message)
        self.status = status
        self.resource = resource


class ApiClient:
    """A client of one API server that raises whatever fails, so that no failure passes for an empty answer."""

    def __init__(self, config: KubeConfig) -> None:
        self._server = config.server
        self._context = config.ssl_context()

    def find(self, path: str) -> dict[str, Any] | None:
        """GET a path from the API server, and return the object or list, or None if the answer is 404. Raises
        ClusterError."""
        try:
            return self.send("GET", path)
        except Refused as error:
            if error.status != 404:
                raise
            return None

    def send(self, method: str, path: str, body: Mapping[str, Any] | None = None) -> dict[str, Any]:
        """Send a request to the API server, and return its decoded JSON answer. Raises Refused for an error
        status, and ClusterError if there is no answer."""
        data = orjson.dumps(body) if body is not None else None
        headers = {"Content-Type": "application/json", "User-Agent": "balsa"}
        try:
            status, answer = request(
                method, self._server + path, self._context, data, headers, ANSWER_TIMEOUT_S
            )
        except FAILURES as error:
            raise ClusterError(f"no API server has answered {method} {path}: {error}") from error
        return _decoded(status, answer)


def store_context(home: Home) -> ssl.SSLContext:
    """Make the TLS context with the client certificate for Balsa's own store."""
    files = home.pki / "store-ca.crt", home.pki / "store-client.crt", home.pki / "store-client.key"
    return own_client.marked(tls.client_context(*files))


def store_post(
    url: str,
    context: ssl.SSLContext,
    body: Mapping[str, Any] | None = None,
    timeout_s: float = REQUEST_TIMEOUT_S,
) -> dict[str, Any]:
    """POST to a store member's JSON gateway as the user whom the certificate names, and return the decoded answer.
    Raises Refused for an error status, and ClusterError if there is no answer."""
    data = orjson.dumps(body or {})
    try:
        return _decoded(
            *request("POST", url, context, data, headers=certificate_login.HEADERS, timeout_s=timeout_s)
        )
    except FAILURES as error:
        raise ClusterError(failure(error)) from error


def _decoded(status: int, answer: bytes) -> dict[str, Any]:
    """Decode the JSON answer of an API server or a store member. Raises Refused."""
    try:
        document: dict[str, Any] = orjson.loads(answer)
    except orjson.JSONDecodeError:
        raise Refused(status, answer.decode(errors="replace").strip() or f"HTTP {status}") from None
    if status >= 400:
        resource = (document.get("details") or {}).get("kind", "")
        raise Refused(status, str(document.get("message") or f"HTTP {status}"), resource)
    return document


def get(url: str, context: ssl.SSLContext) -> tuple[int, bytes]:
    """Send a GET, and return status and body. Raises `FAILURES`."""
    return request("GET", url, context)
