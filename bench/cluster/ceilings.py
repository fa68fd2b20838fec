"""The most memory that each process of a default cluster needs under load, beside its stated ceiling.

The load: 5,000 ConfigMaps of 1 KiB, 64 clients that change them as fast as they can, one that lists them all again
and again, 100 watchers of which half never read, and 30 pods. The store is compacted every 10 s instead of every
five minutes, so that it reaches its steady size within the run.
"""

from __future__ import annotations

import asyncio
from typing import Any

import uvloop

from bench.apiserver import load, watch_load
from bench.apiserver.http_load import request
from bench.apiserver.load import COLLECTION, Target
from bench.cluster.growth import change
from bench.cluster.home import fresh_home, start
from bench.cluster.load import NAMESPACE, template
from certs.kubeconfig import KubeConfig
from cluster import control
from cluster.supervisor import process_table
from control_plane.client.client import Client
from control_plane.client.gvr import DEPLOYMENTS

CEILINGS_MIB = {
    "store": 256,
    "apiserver": 256,
    "node": 48,
    "controller-manager": 96,
    "scheduler": 48,
    "cloud-controller-manager": 48,
}
PARTS, PART_S, PODS = 26, 45.0, 30


def run() -> dict[str, Any]:
    with fresh_home() as home:
        start(home, flag="apiserver=--etcd-compaction-interval=10s")
        parts = uvloop.run(_measure(Target(home)))
    return {
        name: {"ceiling (MiB)": ceiling, "most in each part (PSS, MiB)": [part[name] for part in parts]}
        for name, ceiling in CEILINGS_MIB.items()
    }


async def _measure(target: Target) -> list[dict[str, int]]:
    async with Client(KubeConfig.load(target.home.kubeconfig), user_agent="bench") as client:
        spec = {
            "replicas": PODS,
            "selector": {"matchLabels": {"app": "bench"}},
            "template": template(["sleep", "1d"]),
        }
        await client.create(
            DEPLOYMENTS, {"metadata": {"name": "bench", "namespace": NAMESPACE}, "spec": spec}
        )
    await load.fill(target, range(load.LISTED))
    path = f"{COLLECTION}?watch=true&resourceVersion={await load.version(target)}"
    _, watchers = await watch_load.start(target.host, target.port, target.tls, path, load.WATCHERS)
    for watcher in watchers[::2]:
        watcher.transport.pause_reading()
    try:
        return [await _part(target) for _ in range(PARTS)]
    finally:
        watch_load.stop(watchers)


async def _part(target: Target) -> dict[str, int]:
    most = dict.fromkeys(CEILINGS_MIB, 0)
    writing = asyncio.create_task(target.load(change, 64, PART_S))
    while not (await asyncio.wait([writing], timeout=1.0))[0]:
        await target.once(request("GET", COLLECTION))
        for row in control.call(target.home, {"op": "status"})["processes"]:
            most[row["component"]] = max(most[row["component"]], process_table.pss_bytes(row["pid"]) >> 20)
    await writing
    return most
