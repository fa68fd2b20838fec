"""What a measured cluster contains. Every count is for the size 1, and is multiplied by the size."""

import asyncio
import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import uvloop

from balsa_certs.kubeconfig import KubeConfig
from balsa_launcher.home import Home
from balsa_launcher.state import spec_file
from balsa_launcher.store_access import StoreAccess
from balsa_store.client import StoreClient
from balsa_tools.bench import objects, targets
from balsa_tools.bench.http1 import HttpClient
from balsa_tools.bench.namespace import ask
from bench.sizes import scaled

NODES = 4
APPLICATIONS = 10  # Each has a Deployment, a Service and a ConfigMap.
REPLICAS = 10
KEYS = 1000  # Each is written by a request of its own, which the store records.
LEASES = 100  # Each has one key, as a lock has.
CHANGES = 100  # This applies both to the key /hot and to the ConfigMap `hot`.
_WRITERS = 32
_TIMEOUT_S = 60.0


def write_project(directory: Path, size: int) -> Path:
    """Write a project whose pods run on simulated nodes, and return its cluster file."""
    names = [f"app-{number}" for number in range(scaled(APPLICATIONS * size))]
    manifests = [json.dumps(obj) for name in names for obj in _application(name)]
    (directory / "manifests.yaml").write_text("\n---\n".join(manifests))
    file = directory / "balsa.yaml"
    file.write_text(f"nodes: 1\nhollow-nodes: {scaled(NODES * size)}\nmanifests: [manifests.yaml]\n")
    return file


def _application(name: str) -> Iterator[dict[str, Any]]:
    labels = {"app": name}
    container = {"name": "app", "image": objects.PAUSE_IMAGE, "envFrom": [{"configMapRef": {"name": name}}]}
    pod = {
        "nodeSelector": {"balsa.dev/hollow": "true"},
        "tolerations": [{"operator": "Exists"}],
        "containers": [container],
    }
    template = {"metadata": {"labels": labels}, "spec": pod}
    deployment = {"replicas": REPLICAS, "selector": {"matchLabels": labels}, "template": template}
    service = {"selector": labels, "ports": [{"port": 80}]}
    yield _config_map(name, "0")
    yield {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": deployment}
    yield {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": service}


def _config_map(name: str, value: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"value": value}}


def write_history(home: Home, size: int) -> int:
    """Change the ConfigMap `hot` many times, and return the revision in the middle of those changes."""
    path = "/api/v1/namespaces/default/configmaps"

    async def write() -> int:
        with HttpClient(targets.api_server(KubeConfig.load(home.kubeconfig))) as client:
            versions = [await ask(client, "POST", path, _config_map("hot", "first"))]
            for number in range(scaled(CHANGES * size)):
                versions.append(await ask(client, "PUT", f"{path}/hot", _config_map("hot", str(number))))
        return int(versions[len(versions) // 2]["metadata"]["resourceVersion"])

    return uvloop.run(write())


def write_keys(home: Home, size: int) -> None:
    StoreAccess.of(*spec_file.existing(home)).run(partial(_write_keys, size), _TIMEOUT_S)


async def _write_keys(size: int, client: StoreClient) -> None:
    async def write(first: int) -> None:
        for number in range(first, scaled(KEYS * size), _WRITERS):
            await client.put(b"/app/%d" % number, b"v" * 100)
        for number in range(first, scaled(CHANGES * size), _WRITERS):
            await client.put(b"/hot", b"%d" % number)
        for number in range(first, scaled(LEASES * size), _WRITERS):
            lease = (await client.lease_grant(3600)).id
            await client.put(b"/locks/%d/%x" % (number, lease), b"", lease)

    await asyncio.gather(*map(write, range(_WRITERS)))
