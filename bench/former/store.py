"""Puts by gRPC into three members of either version, and of etcd where it is installed.

A single client goes round the members, so that it is at the leader for a third of the time. The turns are short and
many, because the speed of a shared processor changes within seconds.
"""

from __future__ import annotations

import asyncio
import shutil
from contextlib import AsyncExitStack
from statistics import mean
from typing import Any

import uvloop

from bench import generator
from bench.former import code
from bench.former.turns import Figures, compare
from bench.store import clusters
from bench.store.clusters import Cluster
from cluster.bench import loads

ROUNDS = {1: 15, 64: 31}  # by the number of clients
DURATION_S = 0.4


def run_alone() -> dict[str, Any]:
    """Measure without a baseline commit."""
    return run(code.alone)


def run(versions: code.Versions = code.both) -> dict[str, Any]:
    with versions() as codes, asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        programs = {name: each.program("store.api") for name, each in codes.items()}
        if shutil.which("etcd"):
            programs["etcd"] = clusters.PROGRAMS["etcd"]
        stack = AsyncExitStack()
        running = runner.run(stack.enter_async_context(clusters.both(code.ROOT, list(programs), programs)))
        try:
            figures: dict[str, Figures] = {}
            for clients, rounds in ROUNDS.items():
                figures |= compare(running, lambda each, n=clients: runner.run(_puts(each, n)), rounds)
            return figures
        finally:
            runner.run(stack.aclose())


async def _puts(cluster: Cluster, clients: int) -> Figures:
    step, rates = generator.step("store-put", clients=clients), []
    for first in range(len(cluster.urls) if clients == 1 else 1):
        rates.append(
            (await generator.measure(loads.of(step, cluster.key_space(first)), step, DURATION_S)).per_s
        )
    return {f"put, {clients} clients (per s)": mean(rates)}
