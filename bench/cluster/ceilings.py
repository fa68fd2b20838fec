"""The most memory that each process of a default cluster needs under load, beside its stated ceiling.

The load: 5,000 ConfigMaps of 1 KiB, 64 clients that change them as fast as they can, one that lists them all again
and again, 100 watchers of which half never read, and 30 pods. The store is compacted every 10 s instead of every
five minutes, so that it reaches its steady size within the run.
"""

from __future__ import annotations

import asyncio
from typing import Any

import uvloop

from bench.apiserver import load
from bench.apiserver.load import Target
from bench.cluster.growth import Change
from bench.cluster.home import fresh_home, start
from bench.cluster.load import NAMESPACE, template
from certs.kubeconfig import KubeConfig
from cluster import control
from cluster.bench.generator import Generator, Pace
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
    await target.fill(range(load.LISTED))
    async with target.watched(load.WATCHERS, stalled=load.WATCHERS // 2):
        return [await _part(target) for _ in range(PARTS)]


async def _part(target: Target) -> dict[str, int]:
    most = dict.fromkeys(CEILINGS_MIB, 0)
    writing = asyncio.create_task(Generator(Change(target), Pace(64, PART_S)).run())
    while not (await asyncio.wait([writing], timeout=1.0))[0]:
        await target.get(target.config_maps)
        for row in control.call(target.home, {"op": "status"})["processes"]:
            most[row["component"]] = max(most[row["component"]], process_table.pss_bytes(row["pid"]) >> 20)
    await writing
    return most
