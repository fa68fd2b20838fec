"""Whole operations of the store beside etcd 3.7: three members each, with TLS, in turns. A ratio says how many
times as fast, or as small, Balsa is.

BENCH_ROWS chooses rows by a regular expression, and only the work that those rows need is done. BENCH_SCALE changes
the million keys, and BENCH_ROUNDS the three rounds. The large store is measured with ascending keys and tiny
values, and again with scattered keys and values of 256 bytes. It is filled only once, so filling, catching up and
memory have one round.
"""

import asyncio
import contextlib
import statistics
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import uvloop

from balsa_tools.bench import etcd
from balsa_tools.bench.connection import Failed
from balsa_tools.bench.grpc import GrpcClient
from balsa_tools.bench.http1 import HttpClient
from balsa_tools.bench.variants import order_of_round
from bench import sizes
from bench.store import go_client
from bench.store.clusters import MEMBERS, Cluster, running, until_idle
from tests.peers import go_programs

_KEYS = sizes.scaled(10_000) * 100
_FILLINGS = {"": ("--size=10",), "scattered keys: ": ("--size=256", "--scatter")}  # by the prefix of the rows
_ROUNDS = sizes.rounds(3)
_LOAD_S = 2
_COMMANDS = 15  # in each round
_GATEWAY_CLIENTS = 32
_SMALL_PUT_INTERVAL_S = 0.005
_USER = "--user=bench:secret"
_BALSA = str(Path(sys.executable).with_name("balsa"))

_GATEWAY = {
    f"JSON gateway: puts, {_GATEWAY_CLIENTS} clients, per s": ("put", b'{"key":"aw==","value":"dg=="}'),
    f"JSON gateway: reads, {_GATEWAY_CLIENTS} clients, per s": ("range", b'{"key":"aw=="}'),
}
_COMMAND_LINE = {"command line: put, ms": ("put", "k", "v"), "command line: get, ms": ("get", "k")}
_LOGGED_IN = {
    "logged in: puts, 1 client, per s": ("--work=put", "--clients=1"),
    "logged in: puts, 64 clients, per s": ("--work=put", "--clients=64"),
    "logged in: reads, 1 client, per s": ("--work=get", "--clients=1"),
    "logged in: reads, 64 clients, per s": ("--work=get", "--clients=64"),
}
_FILL = "fill the store with one member down, s"
_CATCH_UP = ("that member catches up, s", "the worst small put while it catches up, ms")
_MEMORY = "resident memory of the largest member, MiB"
_READ_ALL = "read all keys from each member, s"
_SAVE = ("save a snapshot, s", "the worst small put while it saves, ms")
_RESTORE = ("restore a snapshot, s", "restore a snapshot and start the member, s")
_RESTART_ONE = "restart one member, s"
_RESTART_ALL = "restart all members, s"
_LARGE = (_FILL, *_CATCH_UP, _MEMORY, _READ_ALL, *_SAVE, *_RESTORE, _RESTART_ONE, _RESTART_ALL)

Measure = Callable[[str, Cluster, int], Awaitable[Sequence[float]]]
"""Measures one kind of store in one round, and returns a figure for each of some rows."""


class _Table:
    """The chosen rows, and the figures of those that have been measured."""

    def __init__(self) -> None:
        large = [prefix + row for prefix in _FILLINGS for row in _LARGE]
        self._chosen = go_client.chosen_rows([*_GATEWAY, *_COMMAND_LINE, *_LOGGED_IN, *large])
        self.prefix = ""  # of the rows that are being measured
        self.figures: dict[str, Any] = {}

    def wants(self, *rows: str) -> bool:
        return any(self.prefix + row in self._chosen for row in rows)

    async def take(
        self, rows: Sequence[str], clusters: Mapping[str, Cluster], measure: Measure, rounds: int = _ROUNDS
    ) -> None:
        """Measure the stores in turns, and keep the figures of the chosen rows."""
        turns = []
        for turn in range(rounds):
            figures = {}
            for kind in order_of_round(clusters, turn):
                await until_idle(clusters)
                figures[kind] = await measure(kind, clusters[kind], turn)
            turns.append(figures)
        for number, row in enumerate(rows):
            if self.wants(row):
                of_row = [{kind: turn[kind][number] for kind in turn} for turn in turns]
                name = self.prefix + row
                self.figures[name] = go_client.paired(of_row, is_cost=not row.endswith("per s"))
                print(name, self.figures[name], flush=True)


def run() -> dict[str, Any]:
    table = _Table()
    if table.wants(*_GATEWAY, *_COMMAND_LINE, *_LOGGED_IN):
        uvloop.run(_on_small_stores(table))
    for table.prefix, filling in _FILLINGS.items():
        if table.wants(*_LARGE):
            uvloop.run(_on_large_stores(table, filling))
    return table.figures


async def _on_small_stores(table: _Table) -> None:
    async with running(programs=go_client.programs()) as clusters:
        for row in filter(table.wants, _GATEWAY):
            await table.take([row], clusters, _gateway(*_GATEWAY[row]))
        for row in filter(table.wants, _COMMAND_LINE):
            await table.take([row], clusters, _command_line(_COMMAND_LINE[row]))
        if table.wants(*_LOGGED_IN):
            leaders = {kind: await cluster.leader() for kind, cluster in clusters.items()}
            for cluster in clusters.values():
                await _require_logins(cluster)
            for row in filter(table.wants, _LOGGED_IN):
                await table.take([row], clusters, _logged_in(_LOGGED_IN[row], leaders))


async def _on_large_stores(table: _Table, filling: Sequence[str]) -> None:
    async with running(programs=go_client.programs()) as clusters:
        await table.take([_FILL], clusters, partial(_fill, filling), rounds=1)
        await table.take(_CATCH_UP, clusters, _catch_up, rounds=1)
        await table.take([_MEMORY], clusters, _memory, rounds=1)
        if table.wants(_READ_ALL):
            await table.take([_READ_ALL], clusters, _read_all)
        if table.wants(*_SAVE, *_RESTORE):
            await table.take(_SAVE, clusters, _save, _ROUNDS if table.wants(*_SAVE) else 1)
        if table.wants(*_RESTORE):
            await table.take(_RESTORE, clusters, _restore)
        if table.wants(_RESTART_ONE):
            await table.take([_RESTART_ONE], clusters, _restart_one)
        if table.wants(_RESTART_ALL):
            await table.take([_RESTART_ALL], clusters, _restart_all)


# ---- small stores


def _gateway(method: str, body: bytes) -> Measure:
    async def measure(kind: str, cluster: Cluster, turn: int) -> list[float]:
        server = cluster.server().for_http()

        async def ask(index: int) -> int:
            count = 0
            with HttpClient(server, index) as client:
                while time.monotonic() - began < _LOAD_S:
                    await client.request("POST", f"/v3/kv/{method}", body)
                    count += 1
            return count

        began = time.monotonic()
        counts = await asyncio.gather(*map(ask, range(_GATEWAY_CLIENTS)))
        return [sum(counts) / (time.monotonic() - began)]

    return measure


def _command_line(words: Sequence[str]) -> Measure:
    async def measure(kind: str, cluster: Cluster, turn: int) -> list[float]:
        program = [_BALSA, "store"] if kind == "balsa" else [go_client.peer("etcdctl")]
        command = [*program, *words, *_reach(cluster, turn % MEMBERS)]
        return [statistics.median([await _timed(_call(*command)) for _ in range(_COMMANDS)]) * 1000]

    return measure


async def _require_logins(cluster: Cluster) -> None:
    """Create a user whose role may use only the keys of the load, and turn authentication on."""
    for words in (
        "user add root:secret",
        "role add root",
        "user grant-role root root",
        "role add bench",
        "role grant-permission bench --prefix readwrite /load/",
        f"user add {_USER.partition('=')[2]}",
        "user grant-role bench bench",
        "auth enable",
    ):
        await _call(go_client.peer("etcdctl"), *words.split(), *_reach(cluster, 0))


def _logged_in(flags: Sequence[str], leaders: Mapping[str, int]) -> Measure:
    async def measure(kind: str, cluster: Cluster, turn: int) -> list[float]:
        first = (leaders[kind] + turn) % MEMBERS
        return [(await go_client.load(cluster, first, _USER, f"--for={_LOAD_S}s", *flags))["per_s"]]

    return measure


# ---- large stores


async def _fill(filling: Sequence[str], kind: str, cluster: Cluster, turn: int) -> list[float]:
    await cluster.kill(await _follower(cluster))
    flags = ("--work=txn", "--clients=8", f"--keys={_KEYS}", f"--total={_KEYS // 100}")
    return [await _timed(go_client.load(cluster, 0, *flags, *filling))]


async def _catch_up(kind: str, cluster: Cluster, turn: int) -> list[float]:
    (stopped,) = set(range(MEMBERS)) - set(cluster.live())
    return await _beside_small_puts(cluster, cluster.restart(stopped))


async def _memory(kind: str, cluster: Cluster, turn: int) -> list[float]:
    return [max(cluster.memory_mib(number)["VmRSS"] for number in cluster.live())]


async def _read_all(kind: str, cluster: Cluster, turn: int) -> list[float]:
    return [await _timed(go_client.load(cluster, 0, "--work=scan", f"--keys={_KEYS}"))]


async def _save(kind: str, cluster: Cluster, turn: int) -> list[float]:
    """Save with etcdctl from both stores, as a backup job does."""
    _snapshot(cluster).unlink(missing_ok=True)
    reach = _reach(cluster, await cluster.leader())
    saving = _call(go_client.peer("etcdctl"), "snapshot", "save", str(_snapshot(cluster)), *reach)
    return await _beside_small_puts(cluster, saving)


async def _restore(kind: str, cluster: Cluster, turn: int) -> list[float]:
    """Restore a store of one member. etcd only copies the file, and indexes the keys when the member starts."""
    program = [_BALSA, "store"] if kind == "balsa" else [go_client.peer("etcdutl")]
    with cluster.single_member() as alone:
        restoring = _call(*program, "snapshot", "restore", str(_snapshot(cluster)), *alone.restore_flags(0))
        restore_s = await _timed(restoring)
        await alone.start()
        return [restore_s, restore_s + alone.start_s]


async def _restart_one(kind: str, cluster: Cluster, turn: int) -> list[float]:
    await cluster.kill(number := await _follower(cluster, turn))
    return [await _timed(cluster.restart(number))]


async def _restart_all(kind: str, cluster: Cluster, turn: int) -> list[float]:
    await cluster.stop()
    return [await _timed(cluster.restart(*range(MEMBERS)))]


async def _beside_small_puts(cluster: Cluster, operation: Awaitable[object]) -> list[float]:
    """Return the seconds that an operation takes, and the milliseconds of the leader's slowest put meanwhile."""
    worst_s = 0.0
    with GrpcClient(cluster.server(), await cluster.leader()) as client:
        await client.connected()
        timing = asyncio.create_task(_timed(operation))
        while not timing.done():
            began = time.monotonic()
            with contextlib.suppress(Failed):  # A put that has failed counts with the time that it took.
                await client.call(etcd.PUT, etcd.put(b"small", b"value"))
            worst_s = max(worst_s, time.monotonic() - began)
            await asyncio.sleep(_SMALL_PUT_INTERVAL_S)
    return [timing.result(), worst_s * 1000]


async def _follower(cluster: Cluster, turn: int = 0) -> int:
    return (await cluster.leader() + 1 + turn % (MEMBERS - 1)) % MEMBERS


def _snapshot(cluster: Cluster) -> Path:
    return cluster.directories[0].with_name("snapshot.db")


def _reach(cluster: Cluster, number: int) -> list[str]:
    return go_programs.client_flags([cluster.urls[number]], cluster.pki)


async def _call(*command: str) -> None:
    done = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"{' '.join(command)} has failed: {done.stderr}")


async def _timed(operation: Awaitable[object]) -> float:
    began = time.monotonic()
    await operation
    return time.monotonic() - began
