"""Puts by gRPC into three members of either version, and of etcd where it is installed.

Each measure goes round the members, so that one client is at the leader for a third of the time.
"""

from __future__ import annotations

import asyncio
import shutil
from contextlib import AsyncExitStack
from statistics import mean
from typing import Any

import uvloop

from bench.former import code
from bench.former.turns import Figures, compare
from bench.store import clusters, load
from bench.store.clusters import Cluster
from bench.store.throughput import WORK

ROUNDS = 9
CLIENTS = (1, 64)
DURATION_S = 0.8


def run() -> dict[str, Any]:
    with code.both() as codes, asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        programs = {name: each.program("store.api") for name, each in codes.items()}
        if shutil.which("etcd"):
            programs["etcd"] = clusters.PROGRAMS["etcd"]
        stack = AsyncExitStack()
        running = runner.run(stack.enter_async_context(clusters.both(code.ROOT, list(programs), programs)))
        try:
            return compare(running, lambda cluster: runner.run(_puts(cluster)), ROUNDS)
        finally:
            runner.run(stack.aclose())


async def _puts(cluster: Cluster) -> Figures:
    door, request = WORK["gRPC"]["put"]
    figures = {}
    for clients in CLIENTS:
        rates, puts, before_s = [], 0, cluster.cpu_s()
        for first in range(len(cluster.urls)):
            urls, work = cluster.urls[first:] + cluster.urls[:first], load.Load(request)
            rates.append(
                (await load.run(door, work, urls, cluster.client_context(), clients, DURATION_S)).per_s
            )
            puts += next(work.numbers)
        figures[f"put, {clients} clients (per s)"] = mean(rates)
        figures[f"put, {clients} clients (processor, µs)"] = (cluster.cpu_s() - before_s) / puts * 1e6
    return figures
