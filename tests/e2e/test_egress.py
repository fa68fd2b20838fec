"""Pods reach the servers of the user's machine by name. All else of egress is tested in a machine of its own:
see tests/node/network/egress."""

from __future__ import annotations

import http.server
import threading
from collections.abc import Iterator

import pytest

from tests.e2e.conftest import Cluster
from tests.support.kubectl import Kubectl


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"this is the host")

    def log_message(self, *_: object) -> None: ...


@pytest.fixture
def url() -> Iterator[str]:
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://host.balsa.internal:{server.server_address[1]}/"
        server.shutdown()


def test_a_server_of_the_host(cluster: Cluster, newest: Kubectl, url: str) -> None:
    if cluster.status()["network"] != "netns":
        pytest.skip("pods share the host's loopback here")
    curl = ("curl", "-sS", "-m", "10", url)
    assert cluster.balsa("net", *curl) == "this is the host"
    newest("run", "ask", "--image=balsa.internal/host", "--restart=Never", "--", *curl)
    newest("wait", "pod/ask", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=30s")
    assert newest("logs", "ask") == "this is the host"
