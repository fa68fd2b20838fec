"""Create, get, list and watch of 1 KiB ConfigMaps through the apiserver, with one store member and with three.

`bench.former.apiserver` puts the same load on a former version and on Kubernetes.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from itertools import count
from typing import Any
from urllib.parse import urlsplit

import orjson
import uvloop

from bench.apiserver import watch_load
from bench.apiserver.http_load import DOOR, exchange, request
from bench.cluster.home import fresh_home, start
from bench.cluster.load import cpu
from bench.report import spread
from bench.store.load import Load, Result
from bench.store.load import run as run_load
from certs.kubeconfig import KubeConfig
from cluster import control
from cluster.home import Home
from cluster.supervisor import process_table

STORES = (1, 3)
CREATE_CLIENTS = (1, 16, 64)
GET_CLIENTS = (1, 16, 64)
DURATION_S = 5.0
LISTED = 5000
LISTS = 10
WATCHERS = 100
WATCH_S = 5.0
COLLECTION = "/api/v1/namespaces/default/configmaps"


def config_map(name: str, **data: str) -> bytes:
    """About 1 KiB."""
    text = {"text": "x" * 850, **data}
    return orjson.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": text})


def create(number: int, prefix: str = "c") -> bytes:
    return request("POST", COLLECTION, config_map(f"{prefix}-{number}"))


def write(number: int) -> bytes:
    """A create whose event says when it was sent."""
    return request("POST", COLLECTION, config_map(f"w-{number}", sent=str(time.perf_counter_ns())))


def get(_number: int) -> bytes:
    return request("GET", f"{COLLECTION}/l-0")


def run() -> dict[str, Any]:
    figures: dict[str, Any] = {}
    for stores in STORES:
        with fresh_home() as home:
            start(home, stores=stores, nodes=0, schedulers=0, controller_managers=0)
            figures[f"{stores} store member{'s' * (stores > 1)}"] = uvloop.run(_measure(home))
    return figures


class Target:
    def __init__(self, home: Home) -> None:
        self.home = home
        config = KubeConfig.load(home.kubeconfig)
        self.url = config.server
        parts = urlsplit(self.url)
        self.host, self.port, self.tls = str(parts.hostname), int(parts.port or 443), config.ssl_context()
        self._first = 0

    async def run(
        self, make: Callable[[int], bytes], clients: int, duration_s: float = DURATION_S
    ) -> dict[str, Any]:
        spent: dict[str, float] = {}
        with cpu(self.home, spent):
            result, _ = await self.load(make, clients, duration_s)
        return {**_shown(result), "processor seconds by process": spent}

    async def load(self, make: Callable[[int], bytes], clients: int, duration_s: float) -> tuple[Result, int]:
        """Also says how many requests were sent, those of the warm-up included."""
        first = self._first = self._first + 1_000_000  # names do not come twice
        load = Load(make, count(first))
        result = await run_load(DOOR, load, [self.url], self.tls, clients, duration_s)
        return result, next(load.numbers) - first

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_connection(
            self.host, self.port, ssl=self.tls, server_hostname="127.0.0.1", limit=2**24
        )

    async def once(self, data: bytes) -> tuple[float, bytes]:
        """Seconds to the whole answer, on a connection of its own that is open already; and its body."""
        reader, writer = await self.connect()
        began = time.perf_counter()
        body = await exchange(reader, writer, data)
        took_s = time.perf_counter() - began
        writer.transport.abort()
        return took_s, body


async def _measure(home: Home) -> dict[str, Any]:
    target = Target(home)
    figures: dict[str, Any] = {"memory of the apiservers, idle (PSS, MiB)": _memory(home)}
    await fill(target, range(LISTED))
    figures[f"memory of the apiservers with {LISTED} ConfigMaps (PSS, MiB)"] = _memory(home)
    figures[f"list of {LISTED} (ms)"] = spread(
        [(await target.once(request("GET", COLLECTION)))[0] * 1e3 for _ in range(LISTS)]
    )
    for clients in GET_CLIENTS:
        figures[f"get, {clients} clients"] = await target.run(get, clients)
    for clients in CREATE_CLIENTS:
        figures[f"create, {clients} clients"] = await target.run(create, clients)
    for writers in (1, 8):
        figures[f"watch, {WATCHERS} watchers, {writers} writers"] = await watch(target, writers, WATCH_S)
    return figures


async def fill(target: Target, wanted: range) -> None:
    numbers = iter(wanted)

    async def worker() -> None:
        reader, writer = await target.connect()
        for number in numbers:
            await exchange(reader, writer, create(number, "l"))
        writer.transport.abort()

    await asyncio.gather(*(worker() for _ in range(16)))


async def watch(target: Target, writers: int, duration_s: float) -> dict[str, Any]:
    path = f"{COLLECTION}?watch=true&resourceVersion={await version(target)}"
    seen, watchers = await watch_load.start(target.host, target.port, target.tls, path, WATCHERS)
    began, cpu_began = time.perf_counter(), time.process_time()
    written, _ = await target.load(write, writers, duration_s)
    await watch_load.drained(seen)
    elapsed_s = seen.last_at - began
    watch_load.stop(watchers)
    return {
        "events/s": round(len(seen.delays_s) / elapsed_s),
        "delay (ms)": spread([delay_s * 1e3 for delay_s in seen.delays_s]),
        "generator share": round((time.process_time() - cpu_began) / elapsed_s, 2),
        "writes": _shown(written),
    }


async def version(target: Target) -> str:
    _, body = await target.once(request("GET", f"{COLLECTION}?limit=1"))
    return str(orjson.loads(body)["metadata"]["resourceVersion"])


def _shown(result: Result) -> dict[str, Any]:
    return {
        "per second": round(result.per_s),
        "p50 ms": round(result.p50_ms, 2),
        "p99 ms": round(result.p99_ms, 2),
        "failures": result.failures,
        "generator share": round(result.generator_cores, 2),
    }


def _memory(home: Home) -> float:
    rows = control.call(home, {"op": "status"})["processes"]
    pids = [row["pid"] for row in rows if row["component"] == "apiserver"]
    return round(sum(process_table.pss_bytes(pid) for pid in pids) / 2**20, 1)
