"""Watch delivery: 100 watchers of one prefix, each on a connection of its own, and 1,000 writes a second.

Every tenth watcher decodes its events. The others only drain theirs, or the generator would be what is measured.
"""

from __future__ import annotations

import asyncio
from statistics import median
from typing import Any

from bench import generator
from bench.store.clusters import Cluster
from cluster.bench import etcd, loads
from cluster.bench.generator import cancel
from cluster.bench.grpc import GrpcClient
from cluster.bench.key_space import KeySpace
from cluster.bench.result import Result

STEP = generator.step("store-watch", clients=16, watchers=10, rate=1000)
DRAINING = 90
DURATION_S = 8.0
ROUNDS = 3


async def measure(clusters: dict[str, Cluster]) -> dict[str, Any]:
    rounds = [{kind: await _one(cluster) for kind, cluster in clusters.items()} for _ in range(ROUNDS)]
    figures: dict[str, Any] = {kind: [generator.shown(each[kind]) for each in rounds] for kind in clusters}
    ratios = (each["balsa"].latency_ms["p99"] / each["etcd"].latency_ms["p99"] for each in rounds)
    return {**figures, "p99, balsa / etcd": round(median(ratios), 2)}


async def _one(cluster: Cluster) -> Result:
    space = cluster.key_space()
    draining = [asyncio.create_task(_drain(space, each)) for each in range(DRAINING)]
    try:
        return await generator.measure(loads.of(STEP, space), STEP, DURATION_S)
    finally:
        await cancel(*draining)


async def _drain(space: KeySpace, index: int) -> None:
    with GrpcClient(space.server, index) as client:
        await client.stream(etcd.WATCH, etcd.watch(space.prefix, space.end, 0), lambda _: None)
