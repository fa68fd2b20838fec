"""The registry on loopback that `balsa up --registry` asks for."""

from __future__ import annotations

import http.client

from cluster.client import FAILURES, REQUEST_TIMEOUT_S, ClusterClient
from cluster.cluster_spec import ClusterSpec
from cluster.components.component import Component, Count, Stage

PROCESS, COUNT = "registry-1", "registries"
DEFAULT_PORT = 5001  # as in kind's guide


def port(spec: ClusterSpec) -> int:
    """Return the port of a cluster's registry, or 0 if it has none."""
    return spec.ports.get(PROCESS, 0)


def _not_ready(client: ClusterClient, _process: str = PROCESS) -> str:
    connection = http.client.HTTPConnection("127.0.0.1", port(client.spec), timeout=REQUEST_TIMEOUT_S)
    try:
        connection.request("GET", "/v2/")
        return "" if (status := connection.getresponse().status) == 200 else f"HTTP {status}"
    except FAILURES as error:
        return f"no answer yet ({error!r})"
    finally:
        connection.close()


COMPONENT = Component(
    name="registry",
    module="node.registry.main",
    count=Count(COUNT, default=0, most=1, is_implied=True),
    flags=lambda place: (f"--port={place.port}",),
    ready=lambda client: Stage(f"registry at localhost:{port(client.spec)}", lambda: _not_ready(client)),
    not_back=_not_ready,
)
