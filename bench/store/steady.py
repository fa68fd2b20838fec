"""Ten minutes of puts as fast as the members take them, compacted as an apiserver does: the leader must not change.

Per minute: how many, how long; at the end the memory of each member, and the size of its directory.
"""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

from bench import generator
from bench.report import spread
from bench.store.clusters import Cluster
from cluster.bench import loads
from store.client import StoreClient

MINUTES = 10
STEP = generator.step("store-put", clients=64)
MINUTE_S = 60.0 / (1 + generator.WARM_UP_SHARE)
COMPACTION_INTERVAL_S = 30.0


async def measure(cluster: Cluster) -> dict[str, Any]:
    term = await cluster.leader_term()
    compacting = asyncio.create_task(_compact(cluster))
    minutes = []
    try:
        for number in range(MINUTES):
            minutes.append(await generator.measure(loads.of(STEP, cluster.key_space()), STEP, MINUTE_S))
            print(f"minute {number}: {minutes[-1].per_s:.0f} puts/s", flush=True)
    finally:
        compacting.cancel()
    return {
        "elections": await cluster.leader_term() - term,
        "puts/s, each minute": [round(each.per_s) for each in minutes],
        "p99 ms": spread([each.latency_ms["p99"] for each in minutes]),
        "failures": sum(each.failed for each in minutes),
        "memory": [cluster.memory_mib(number) for number in range(len(cluster.directories))],
        "disk MiB": [round(_size_bytes(each) / 2**20) for each in cluster.directories],
    }


async def _compact(cluster: Cluster) -> None:
    """What is older than an interval goes."""
    async with StoreClient(cluster.urls, cluster.client_context()) as client:
        revision = (await client.range(b"/steady/")).revision
        while True:
            await asyncio.sleep(COMPACTION_INTERVAL_S)
            await client.compact(revision)
            revision = (await client.range(b"/steady/")).revision


def _size_bytes(directory: Path) -> int:
    return sum(each.stat().st_blocks * 512 for each in directory.rglob("*") if each.is_file())
