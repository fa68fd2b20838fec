"""The generator of `balsa bench`, as the drivers use it."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from cluster.bench import plan, result
from cluster.bench.generator import Generator, Load, Pace
from cluster.bench.plan import Step
from cluster.bench.result import Result

RUN = "driver"  # in the place of a run's ID; a driver's cluster is deleted with all that is in it
WARM_UP_SHARE = 0.2


def step(workload: str, **chosen: Any) -> Step:
    return replace(plan.step(workload), **chosen)


async def measure(load: Load[Any], of: Step, seconds: float) -> Result:
    """Prepare a load, and measure it."""
    async with load:
        return await measure_prepared(load, of, seconds)


async def measure_prepared(load: Load[Any], of: Step, seconds: float) -> Result:
    measured = await Generator(load, Pace(of.clients, seconds, seconds * WARM_UP_SHARE, of.rate)).run()
    found = result.of(of, load.unit, measured, load.first_s)
    if not found.latency_ms:
        raise RuntimeError(f"{of}: nothing succeeded: {found.errors}")
    return found


def shown(found: Result) -> dict[str, Any]:
    return {
        f"{found.unit} per second": round(found.per_s),
        "p50 ms": round(found.latency_ms["p50"], 2),
        "p99 ms": round(found.latency_ms["p99"], 2),
        "errors": found.errors,
        "generator share": found.generator_cpu_share,
    }
