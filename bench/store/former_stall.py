"""`stall` for the baseline version and today's, in turns.

The state is a quarter of that benchmark's, so that a turn takes less than a minute. A snapshot is written at the
same rate whatever its size.
"""

from __future__ import annotations

import asyncio
import sys
from contextlib import AsyncExitStack
from typing import Any

import uvloop

from bench.former import code
from bench.former.turns import Figures, compare
from bench.store import clusters, stall
from bench.store.clusters import Cluster
from bench.store.memory import fill

KEYS = stall.KEYS // 4
ROUNDS = 5
COMPARED = (
    "put ms, during snapshots",
    "put ms, between snapshots",
    "range ms, during snapshots",
    "a sleeping process woke up late by ms",
)


def run() -> dict[str, Any]:
    with code.both() as codes, asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        programs = {name: each.program("store.api") for name, each in codes.items()}
        stack = AsyncExitStack()
        running = runner.run(stack.enter_async_context(clusters.both(code.ROOT, list(programs), programs)))
        try:
            for cluster in running.values():
                runner.run(fill(cluster, b"/large/", KEYS, stall.VALUE_BYTES))
            return compare(running, lambda each: runner.run(_turn(each)), ROUNDS)
        finally:
            runner.run(stack.aclose())


async def _turn(cluster: Cluster) -> Figures:
    measured = await stall.measure_filled(cluster)
    figures = {f"{name}, {part}": measured[name][part] for name in COMPARED for part in ("p50", "p99")}
    print(cluster.directories[0].parent.name, figures, file=sys.stderr, flush=True)  # shows the noise
    return figures
