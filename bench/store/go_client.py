"""The store beside the etcd of tests/peers/go, measured with etcd's own Go client: three members each, with TLS
and every sync on the checkout's disk, in turns. Each load gets new stores. A ratio is Balsa's figure divided by
etcd's."""

from __future__ import annotations

import asyncio
import json
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import uvloop

from bench import versions
from bench.store.clusters import NAMES, PROGRAMS, Cluster, running
from bench.versions import BASELINE, ROOT
from cluster.home import HOME_VARIABLE
from tests.peers import go_programs

_ROUNDS = len(NAMES)  # so a single client is at the leader in the first, and at each follower once
_STARTS = 31  # etcd's start depends on a random election timeout
_REST_S = 1.0
_KEYS, _VALUE_BYTES = 500_000, 1024
_VALUES = ("random", "pods")  # text that hardly compresses, and JSON as Kubernetes has it
_SETTLE_S = 20.0  # for the snapshots and the garbage collection after a load
_REQUESTS = {
    "puts, 1 client": ("--work=put", "--clients=1"),
    **{f"puts, {each} clients": ("--work=put", f"--clients={each}") for each in (64, 256)},
    "linearizable reads, 1 client": ("--work=get", "--clients=1"),
    "linearizable reads, 64 clients": ("--work=get", "--clients=64"),
    "puts, 1 client, 10,000 watches of other prefixes": ("--work=put", "--idle-watches=10000"),
    "watch events, 100 watchers": ("--work=watch", "--clients=16", "--watchers=100"),
}


def run_requests() -> dict[str, Any]:
    """Measure single requests, also of the commit that BENCH_BASELINE names if it is set."""
    with versions.chosen() as codes:
        baseline = {BASELINE: codes[BASELINE].program("store.api")} if BASELINE in codes else {}
        return uvloop.run(_requests(_programs() | baseline))


def run_start() -> dict[str, Any]:
    turns = [{"etcd": uvloop.run(_start_etcd()), "balsa": _start_balsa()} for _ in range(_STARTS)]
    return {"from nothing until the store answers, s": _compared(turns)}


def run_large() -> dict[str, Any]:
    rows = {}
    for values in _VALUES:
        figures = {kind: uvloop.run(_large(kind, values)) for kind in PROGRAMS}
        for row in figures["etcd"]:
            turn = {kind: figures[kind][row] for kind in figures}
            rows[f"{_KEYS:,} keys of {_VALUE_BYTES} B, {values}: {row}"] = _compared([turn])
    return rows


def _programs() -> dict[str, list[str]]:
    return {**PROGRAMS, "etcd": [go_programs.built("etcd"), *PROGRAMS["etcd"][1:]]}


async def _requests(programs: dict[str, list[str]]) -> dict[str, Any]:
    figures = {}
    for row, flags in _REQUESTS.items():
        async with running(list(programs), programs) as clusters:
            leaders = {kind: await each.leader() for kind, each in clusters.items()}
            turns = [
                {
                    kind: (await _load(each, (leaders[kind] + turn) % len(NAMES), *flags))["per_s"]
                    for kind, each in clusters.items()
                }
                for turn in range(_ROUNDS)
            ]
        by_round = [round(each["balsa"] / each["etcd"], 2) for each in turns]
        figures[f"{row}, per s"] = {**_compared(turns), "by round": by_round}
        print(row, figures[f"{row}, per s"], flush=True)
    return figures


async def _large(kind: str, values: str) -> dict[str, float]:
    """Fill a store, read all of it, and restart it. etcd's resident memory depends on what it has read."""
    async with running((kind,), _programs()) as clusters:
        cluster, flags = clusters[kind], (f"--keys={_KEYS}", f"--size={_VALUE_BYTES}", f"--values={values}")
        await _load(cluster, 0, "--clients=256", f"--total={_KEYS}", *flags)
        await asyncio.sleep(_SETTLE_S)
        fill_s = cluster.cpu_s()
        figures = {
            "CPU to fill, s": fill_s,
            **_memory(cluster, ""),
            "disk of a member, MiB": cluster.disk_mib(),
        }
        await _load(cluster, 0, "--work=scan", *flags)
        figures |= {"CPU to read all, s": cluster.cpu_s() - fill_s, **_memory(cluster, " after reading all")}
        await cluster.stop()
        await asyncio.gather(*map(cluster.restart, range(len(NAMES))))
        figures["CPU to restart, s"] = cluster.cpu_s()
        await asyncio.sleep(_SETTLE_S)
        figures[f"CPU to restart and rest for {_SETTLE_S:g} s, s"] = cluster.cpu_s()
        return figures | _memory(cluster, " after a restart")


def _memory(cluster: Cluster, when: str) -> dict[str, float]:
    """Return the median member's resident memory, and the part of it that is not mapped from a file."""
    members = [cluster.memory_mib(each) for each in range(len(NAMES))]
    return {
        f"{name} of a member{when}, MiB": statistics.median(each[field] for each in members)
        for name, field in (("memory", "VmRSS"), ("anonymous memory", "RssAnon"))
    }


async def _start_etcd() -> float:
    """Time three members whose certificates are made already."""
    async with running(("etcd",), _programs()) as clusters:
        return clusters["etcd"].start_s


def _start_balsa() -> float:
    """Time the whole command, which makes certificates too and ends when the store has a leader."""
    with tempfile.TemporaryDirectory(prefix=".bench-", dir=ROOT) as home:
        balsa = ["env", f"{HOME_VARIABLE}={home}", str(Path(sys.executable).with_name("balsa"))]
        began = time.monotonic()
        try:
            subprocess.run([*balsa, "up", "--store-only"], check=True, capture_output=True)
            return time.monotonic() - began
        finally:
            subprocess.run([*balsa, "down", "--now"], check=True, capture_output=True)


async def _load(cluster: Cluster, first: int, *flags: str) -> dict[str, Any]:
    """Run the Go client, which begins at the member `first`, and return its figures."""
    await asyncio.sleep(_REST_S)
    reach = go_programs.client_flags(cluster.urls[first:] + cluster.urls[:first], cluster.pki)
    command = [go_programs.built("load"), *reach, *flags]
    done = await asyncio.to_thread(subprocess.run, command, stdout=subprocess.PIPE, check=True)
    if (figures := json.loads(done.stdout))["failed"]:
        raise RuntimeError(f"{figures['failed']} requests have failed: {' '.join(flags)}")
    return figures


def _compared(turns: list[dict[str, float]]) -> dict[str, float]:
    medians = {kind: statistics.median(each[kind] for each in turns) for kind in turns[0]}
    ratios = {"ratio": medians["balsa"] / medians["etcd"]}
    if BASELINE in medians:
        ratios[f"balsa / {BASELINE}"] = medians["balsa"] / medians[BASELINE]
    return {name: round(each, 2) for name, each in (medians | ratios).items()}
