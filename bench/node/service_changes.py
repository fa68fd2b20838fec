"""How soon a change of endpoints is in force on a node, and what the services of a large cluster cost its agent.

A cluster of one node, in one mode of the service proxy. Clients ask from inside its network (service_load.py); the
API is told of changes from outside. First with few services, then with SERVICES that have ENDPOINTS endpoints each.
"""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any

from bench.cluster import load
from bench.cluster.home import ONE_OF_EACH, fresh_home
from bench.report import spread
from certs.kubeconfig import KubeConfig
from cluster import control
from cluster.home import Home
from cluster.supervisor.process_table import pss_bytes
from control_plane.client.client import Client
from control_plane.client.gvr import ENDPOINT_SLICES
from control_plane.client.gvr import SERVICES as KIND

SERVICES, ENDPOINTS = 5000, 4
CHANGES = 100
PAUSE_S = 0.02
SETTLE_S = 5.0
NODE_IP = "172.30.0.11"
ADDRESS = "10.96.200.200"
BARS = {"few services: p99 (ms)": 100, "many services (ms)": 200, "memory of the agent (MiB)": 80}


def run() -> dict[str, Any]:
    return {**_of("nftables"), "bars": BARS}


def run_userspace() -> dict[str, Any]:
    return {**_of("userspace"), "bars": BARS}


def _of(mode: str) -> dict[str, Any]:
    with fresh_home() as home:
        os.environ["BALSA_HOME"] = str(home.root)
        counts = {"nodes": 1, **ONE_OF_EACH}
        flags = [f"--{name.replace('_', '-')}={count}" for name, count in counts.items()]
        up = [sys.executable, "-m", "cluster.cli", "up", *flags, f"--proxy-mode={mode}"]
        subprocess.run(up, check=True, stdout=subprocess.DEVNULL)
        return asyncio.run(_measure(home))


async def _measure(home: Home) -> dict[str, Any]:
    async with Client(KubeConfig.load(home.kubeconfig), user_agent="bench") as client:
        with _inside() as watching:
            assert watching.stdout is not None
            ports = json.loads(watching.stdout.readline())
            await client.create(KIND, _service("watched", clusterIP=ADDRESS))
            await client.create(ENDPOINT_SLICES, _slice("watched", [NODE_IP], ports[0]))
            few = await _changes(client, ports, watching.stdout)
            before = _memory(home)
            used: dict[str, float] = {}
            with load.cpu(home, used):
                await _fill(client)
                await asyncio.sleep(SETTLE_S)
            memory = _memory(home) - before
            many = await _changes(client, ports, watching.stdout)
    return {
        "from the API's answer to the last connection to the former endpoint, few services (ms)": few,
        f"the same with {SERVICES:,} services and {SERVICES * ENDPOINTS:,} endpoints (ms)": many,
        "more memory of the agent (MiB)": round(memory / 2**20, 1),
        "processor time of the agent for taking them (s)": used["node-1"],
    }


@contextmanager
def _inside() -> Iterator[subprocess.Popen[str]]:
    command = [sys.executable, str(Path(__file__).with_name("service_load.py")), NODE_IP, ADDRESS]
    inside = [sys.executable, "-m", "cluster.cli", "net", *command]
    with subprocess.Popen(inside, stdout=subprocess.PIPE, text=True, env=dict(os.environ)) as process:
        try:
            yield process
        finally:
            process.kill()


async def _changes(client: Client, ports: list[int], seen: IO[str]) -> dict[str, float]:
    """From one endpoint to the other and back."""
    taken = []
    for number in range(1, CHANGES + 1):
        port = ports[number % 2]
        current = await client.get(ENDPOINT_SLICES, "watched", load.NAMESPACE)
        await client.update(ENDPOINT_SLICES, current | {"ports": [{"port": port, "protocol": "TCP"}]})
        changed_s = time.monotonic()
        while (found := json.loads(await asyncio.to_thread(seen.readline)))["port"] != port:
            pass
        taken.append(max(found["last of the former"] - changed_s, 0.0) * 1e3)
        await asyncio.sleep(PAUSE_S)
    return spread(taken)


async def _fill(client: Client) -> None:
    names = [f"bench-{number}" for number in range(SERVICES)]
    await load.create_all(client, KIND, [_service(name) for name in names])
    slices = [
        _slice(
            name,
            [f"10.244.{1 + number // 250 % 200}.{each + number % 250}" for each in range(2, 2 + ENDPOINTS)],
            80,
        )
        for number, name in enumerate(names)
    ]
    await load.create_all(client, ENDPOINT_SLICES, slices)


def _service(name: str, **spec: Any) -> dict[str, Any]:
    metadata = {"name": name, "namespace": load.NAMESPACE}
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": metadata,
        "spec": {"ports": [{"port": 80}], **spec},
    }


def _slice(name: str, addresses: list[str], port: int) -> dict[str, Any]:
    metadata = {"name": name, "namespace": load.NAMESPACE, "labels": {"kubernetes.io/service-name": name}}
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": metadata,
        "addressType": "IPv4",
        "ports": [{"port": port, "protocol": "TCP"}],
        "endpoints": [{"addresses": [each]} for each in addresses],
    }


def _memory(home: Home) -> int:
    rows = control.call(home, {"op": "status"})["processes"]
    return next(pss_bytes(row["pid"]) for row in rows if row["name"] == "node-1")
