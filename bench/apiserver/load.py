"""Create, get, list and watch of 1 KiB ConfigMaps through the apiserver, with one store member and with three.

`bench.former.apiserver` puts the same load on a baseline commit and on Kubernetes.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import uvloop

from bench import generator
from bench.cluster.home import fresh_home, start
from bench.cluster.load import cpu
from certs.kubeconfig import KubeConfig
from cluster import control
from cluster.bench import loads, objects, targets
from cluster.bench.connection import LOST, Failed, Server
from cluster.bench.generator import Load
from cluster.bench.http1 import HttpClient
from cluster.bench.loads import api, api_stream
from cluster.bench.loads.watching import Watcher, Watchers
from cluster.bench.namespace import Namespace
from cluster.bench.plan import CONFIG_MAP, JSON, Step
from cluster.bench.result import Result
from cluster.home import Home
from cluster.supervisor import process_table

STORES = (1, 3)
CLIENTS = (1, 16, 64)
DURATION_S = 5.0
LISTED = 5000
WATCHERS = 100
FIRST_CREATED = 10_000_000  # the names before it are for the objects that are read and changed


def of_config_maps(workload: str, **chosen: Any) -> Step:
    return generator.step(workload, kind=CONFIG_MAP, encoding=JSON, **chosen)


def run() -> dict[str, Any]:
    figures: dict[str, Any] = {}
    for stores in STORES:
        with fresh_home() as home:
            start(home, stores=stores, nodes=0, schedulers=0, controller_managers=0)
            figures[f"{stores} store member{'' if stores == 1 else 's'}"] = uvloop.run(_measure(Target(home)))
    return figures


class Target:
    """A namespace of the API server in a state directory. What is made in it stays."""

    def __init__(self, home: Home, run: str = generator.RUN) -> None:
        self.home = home
        self.server = targets.api_server(KubeConfig.load(home.kubeconfig))
        self.namespace = Namespace(self.server, run)
        self.config_maps = self.namespace.collection(CONFIG_MAP)
        self.config_map = objects.Template(objects.of_kind(CONFIG_MAP, run))
        self.numbers = itertools.count(FIRST_CREATED)
        uvloop.run(self.namespace.create())

    def load(self, step: Step) -> Load[Any]:
        made = loads.of(step, self.namespace)
        made.numbers = self.numbers
        return made

    async def measure(self, step: Step, seconds: float = DURATION_S) -> Result:
        return await generator.measure(self.load(step), step, seconds)

    async def fill(self, numbers: range) -> None:
        await self.namespace.fill(CONFIG_MAP, self.config_map, numbers)

    async def get(self, path: str) -> bytes:
        with HttpClient(self.server, timeout_s=60) as client:
            return await client.request("GET", path, keep=True)

    @asynccontextmanager
    async def watched(self, count: int, selection: str = "", stalled: int = 0) -> AsyncIterator[None]:
        """Keep watches of the ConfigMaps open, for what they cost the server. The first `stalled` never read."""

        async def drain(watcher: Watcher) -> None:
            path = f"{self.config_maps}?watch=true&resourceVersion={watcher.position}{selection}"
            async with api_stream.opened(self.server, path) as stream:
                watcher.is_open()
                if watcher.index < stalled:
                    await asyncio.Event().wait()
                while await stream.readany():
                    pass
            raise Failed(LOST)

        watchers = Watchers(Load(), drain)
        try:
            await watchers.open(count, await api_stream.resource_version(self.server, self.config_maps))
            yield
        finally:
            await watchers.close()


async def measure_cheap_watch(target: Target, seconds: float) -> Result:
    """Measure one writer beside watchers that only search each line for its time stamp, so that the server is the
    limit."""
    step = of_config_maps("api-watch", watchers=WATCHERS)
    load = api.Watch(target.namespace, step, _search_lines)
    load.numbers = target.numbers
    return await generator.measure(load, step, seconds)


async def _search_lines(server: Server, path: str, object_bytes: int, watcher: Watcher) -> None:
    async with api_stream.opened(server, f"{path}&resourceVersion={watcher.position}") as stream:
        watcher.is_open()
        rest = b""
        while piece := await stream.readany():
            *lines, rest = (rest + piece).split(b"\n")
            for line in lines:
                watcher.saw(line)
    raise Failed(LOST)


async def _measure(target: Target) -> dict[str, Any]:
    figures: dict[str, Any] = {"memory of the apiservers, idle (PSS, MiB)": _memory(target.home)}
    figures[f"list of {LISTED}"] = generator.shown(
        await target.measure(of_config_maps("api-list", objects=LISTED))
    )
    figures[f"memory of the apiservers with {LISTED} ConfigMaps (PSS, MiB)"] = _memory(target.home)
    steps = [of_config_maps(name, clients=each) for name in ("api-get", "api-create") for each in CLIENTS]
    steps += [of_config_maps("api-watch", clients=writers, watchers=WATCHERS) for writers in (1, 8)]
    for step in steps:
        spent: dict[str, float] = {}
        with cpu(target.home, spent):
            found = await target.measure(step)
        figures[str(step)] = {**generator.shown(found), "CPU seconds by process": spent}
    return figures


def _memory(home: Home) -> float:
    rows = control.call(home, {"op": "status"})["processes"]
    pids = [row["pid"] for row in rows if row["component"] == "apiserver"]
    return round(sum(process_table.pss_bytes(pid) for pid in pids) / 2**20, 1)
