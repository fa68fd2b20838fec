"""What a write, a list, a watch event and a scheduling decision cost as the cluster grows.

The cost is processor time of the cluster's processes, of which there is one of each kind. A plot of each series is
written beside the results.
"""

from __future__ import annotations

import asyncio
import resource
from collections.abc import AsyncIterator
from itertools import pairwise
from typing import Any

import uvloop

from bench import plot
from bench.apiserver import load
from bench.apiserver.load import Target
from bench.cluster import definitions
from bench.cluster.home import fresh_home, start
from bench.cluster.load import cpu, create_all, fake_nodes, matching, pod
from bench.report import RESULTS
from certs.kubeconfig import KubeConfig
from cluster.bench import objects
from cluster.bench.generator import Generator, Load, Pace
from cluster.bench.http1 import HttpClient
from control_plane.client.client import Client
from control_plane.client.gvr import CUSTOM_RESOURCE_DEFINITIONS, PODS, SERVICE_ACCOUNTS

OBJECTS, DEFINITIONS = (1000, 10_000, 100_000), (3, 50, 500)
WATCHERS, NODES = (1, 10, 100, 1000, 5000), (10, 100, 1000, 5000)
DURATION_S, CLIENTS, SCHEDULED = 2.0, 8, 500
QUIET_S = 0.5  # for the events that are still to be sent

Series = AsyncIterator[tuple[int, dict[str, float]]]


def run() -> dict[str, Any]:
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    RESULTS.mkdir(exist_ok=True)
    figures = {}
    for name, series in SERIES.items():
        with fresh_home() as home:
            start(
                home,
                stores=1,
                apiservers=1,
                nodes=0,
                schedulers=int(name == "nodes"),
                controller_managers=0,
                cloud_controller_managers=0,
            )
            lines = uvloop.run(_lines(series(Target(home))))
        (RESULTS / f"growth-{name}.svg").write_text(plot.svg("Processor time, µs", name, lines))
        figures[f"{name} (µs)"] = {
            each: {str(size): cost for size, cost in line.items()} for each, line in lines.items()
        }
    return figures


async def _lines(series: Series) -> dict[str, dict[int, float]]:
    lines: dict[str, dict[int, float]] = {}
    async for size, costs in series:
        for name, cost_us in costs.items():
            lines.setdefault(name, {})[size] = round(cost_us, 1)
    return lines


async def _objects(target: Target) -> Series:
    for before, size in pairwise((0, *OBJECTS)):
        await target.fill(range(before, size))
        yield size, await _usual_costs(target)


async def _definitions(target: Target) -> Series:
    await target.fill(range(OBJECTS[0]))
    async with Client(KubeConfig.load(target.home.kubeconfig), user_agent="bench") as client:
        for before, size in pairwise((0, *DEFINITIONS)):
            more = [definitions.definition(number, depth=2) for number in range(before, size)]
            await create_all(client, CUSTOM_RESOURCE_DEFINITIONS, more)
            for number in range(before, size):
                await definitions.served(client, number)
            yield size, await _usual_costs(target)


async def _watchers(target: Target) -> Series:
    await target.fill(range(OBJECTS[0]))
    for size in WATCHERS:
        beside = await _watched_write_us(target, size, "&fieldSelector=metadata.name=another")
        yield size, {"write that none of them selects": beside, "watch event": await _event_us(target, size)}


async def _nodes(target: Target) -> Series:
    await target.fill(range(OBJECTS[0]))
    async with Client(KubeConfig.load(target.home.kubeconfig), user_agent="bench") as client:
        await client.create(SERVICE_ACCOUNTS, {"metadata": {"name": "default", "namespace": "default"}})
        for before, size in pairwise((0, *NODES)):
            await fake_nodes(client, size, first=before)
            costs, spent = await _usual_costs(target), {}
            async with matching(client, PODS, "spec.nodeName!=") as bound:
                with cpu(target.home, spent):
                    await create_all(
                        client, PODS, [_tolerant(f"p-{size}-{each}") for each in range(SCHEDULED)]
                    )
                    await bound.reach(SCHEDULED)
            yield size, {**costs, "scheduling decision": spent["scheduler-1"] / SCHEDULED * 1e6}


SERIES = {"objects": _objects, "definitions": _definitions, "watchers": _watchers, "nodes": _nodes}


def _tolerant(name: str) -> dict[str, Any]:
    """No controller takes the first taint from the nodes."""
    made = pod(name)
    made["spec"]["tolerations"] = [{"operator": "Exists"}]
    return made


async def _usual_costs(target: Target) -> dict[str, float]:
    return {
        "write": await _cost_us(target, Change(target)),
        "list of 500": await _cost_us(target, _Page(target)),
        "watch event": await _event_us(target, load.WATCHERS),
    }


class Change(Load[HttpClient]):
    """Replace one of the first objects, so that their number stays."""

    def __init__(self, target: Target) -> None:
        super().__init__()
        self._target = target

    def client(self, index: int) -> HttpClient:
        return HttpClient(self._target.server, index, timeout_s=60)

    async def request(self, client: HttpClient, number: int, began_s: float) -> None:
        path = f"{self._target.config_maps}/{objects.name(number % OBJECTS[0])}"
        await client.request("PUT", path, self._target.config_map.body(number % OBJECTS[0], began_s))


class _Page(Change):
    async def request(self, client: HttpClient, number: int, began_s: float) -> None:
        await client.request("GET", f"{self._target.config_maps}?limit=500")


async def _event_us(target: Target, watchers: int) -> float:
    """With its share of the write."""
    return await _watched_write_us(target, watchers) / watchers


async def _watched_write_us(target: Target, watchers: int, selection: str = "") -> float:
    async with target.watched(watchers, selection):
        return await _cost_us(target, Change(target))


async def _cost_us(target: Target, requests: Load[HttpClient]) -> float:
    spent: dict[str, float] = {}
    with cpu(target.home, spent):
        measured = await Generator(requests, Pace(CLIENTS, DURATION_S)).run()
        await asyncio.sleep(QUIET_S)
    assert not measured.tally.errors, measured.tally.errors
    return (sum(spent.values()) - spent["bench"]) / measured.sent * 1e6
