"""The store beside the etcd of tests/peers/go, measured with etcd's own Go client: three members each, with TLS
and every sync on the checkout's disk, in turns. Each load that writes gets new stores. A load's ratio says how many
times as fast Balsa is. BENCH_ROWS, a regular expression, chooses loads by their names."""

import asyncio
import json
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import uvloop

from balsa_launcher.home import HOME_VARIABLE
from balsa_tools.bench.variants import order_of_round
from bench import versions
from bench.store.clusters import MEMBERS, PROGRAMS, Cluster, running, until_idle
from bench.versions import BASELINE, ROOT
from tests.peers import go_programs

_ROUNDS = MEMBERS  # so a single client is at the leader in the first, and at each follower once
_STARTS = 31  # etcd's start depends on a random election timeout
_REST_S = 1.0
_KEYS = 500_000
_VALUE_BYTES = 1024
_VALUES = ("random", "pods")  # text that hardly compresses, and JSON as Kubernetes has it
_SETTLE_S = 20.0  # for the snapshots and the garbage collection after a load
_REQUESTS = {
    "puts, 1 client": ("--work=put", "--clients=1"),
    **{f"puts, {count} clients": ("--work=put", f"--clients={count}") for count in (64, 256)},
    "linearizable reads, 1 client": ("--work=get", "--clients=1"),
    "linearizable reads, 64 clients": ("--work=get", "--clients=64"),
    "puts, 1 client, 10,000 watches of other prefixes": ("--work=put", "--idle-watches=10000"),
    "watch events, 100 watchers": ("--work=watch", "--clients=16", "--watchers=100"),
}


@dataclass(frozen=True)
class _Group:
    """Loads that share their stores. All but the names of the rows are flags of the Go client."""

    rows: Mapping[str, str]
    prepare: Sequence[str] = ()
    before_each: Sequence[str] = ()
    is_latency: bool = False  # The rows show the worst latency instead of the throughput.


_FILL = "--work=put --clients=256 --total=20000"
_FILL_LARGE = "--work=txn --clients=8 --keys=200000 --total=2000"
_LARGE_VALUES = "--keys=1000 --size=65536 --values=bytes --clients=8"
_OTHER_FLAGS = "--keys=20000 --for=2s"
_OTHER_REST_S = 0.3
_OTHER_LOADS = (
    _Group(
        {
            "ranges of 100 keys, 16 clients": "--work=range --span=100 --clients=16",
            "ranges of 10,000 keys, 2 clients": "--work=range --span=10000 --clients=2",
            "10,000 keys without their values, 2 clients": "--work=keys --span=10000 --clients=2",
            "ranges of 1,000 keys sorted by revision, 4 clients": "--work=sorted --span=1000 --clients=4",
            "watches that catch up on 20,000 events, 4 clients": "--work=catch-up --clients=4",
            "transactions of 100 reads, 8 clients": "--work=txn-get --clients=8",
            "new connections with one read, 4 clients": "--work=connect --clients=4",
        },
        prepare=[_FILL],
    ),
    _Group(
        {
            "pages of 500 keys at one old revision, 4 clients": "--work=page --revision=20010 --span=1 --clients=4",
            "pages at 400 old revisions in turn, 4 clients": "--work=page --revision=20010 --span=400 --clients=4",
        },
        prepare=[_FILL, "--work=txn --clients=8 --total=700"],
    ),
    _Group({"puts of 64 KiB, 8 clients": "--work=put --size=65536 --values=bytes --clients=8"}),
    _Group(
        {"reads of 64 KiB, 8 clients": f"--work=range --span=1 {_LARGE_VALUES}"},
        prepare=[f"--work=put --total=1000 {_LARGE_VALUES}"],
    ),
    _Group(
        {
            "reads of 200,000 keys at once, 1 client": "--work=range --keys=200000 --span=200000 --total=2",
            "10,000 of 200,000 keys without their values, 2 clients": (
                "--work=keys --keys=200000 --span=10000 --clients=2"
            ),
        },
        prepare=[_FILL_LARGE],
    ),
    _Group(
        {"the worst small put during a compaction of 200,000 keys": "--work=compact"},
        before_each=[_FILL_LARGE],
        is_latency=True,
    ),
    _Group({"transactions of 100 puts, 8 clients": "--work=txn --clients=8"}),
    _Group({"watches that end after one event, 16 clients": "--work=watch-once --clients=16"}),
    _Group(
        {"deletions of 100 keys, 8 clients": "--work=delete --clients=8 --keys=40000 --total=400"},
        before_each=["--work=txn --clients=8 --keys=40000 --total=400"],
    ),
    _Group({"renewals of a lease, 16 clients": "--work=renew --clients=16"}),
    _Group({"renewals of 10,000 leases, on 16 streams": "--work=renew-streams --leases=10000 --clients=16"}),
    _Group(
        {"renewals of 10,000 leases, one at a time, 16 clients": "--work=renew --leases=10000 --clients=16"}
    ),
    _Group({"new leases with a key each, 64 clients": "--work=leases --clients=64"}),
    _Group({"turns at one lock, 16 clients": "--work=lock --clients=16"}),
)


def run_requests() -> dict[str, Any]:
    """Measure single requests, also of the commit that BENCH_BASELINE names if it is set."""
    return _run([_Group({row: " ".join(flags)}) for row, flags in _REQUESTS.items()], "", _REST_S)


def run_other_loads() -> dict[str, Any]:
    """Measure ranges, large writes, leases and locks, also of the commit that BENCH_BASELINE names."""
    return _run(_OTHER_LOADS, _OTHER_FLAGS, _OTHER_REST_S)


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


def peer(name: str) -> str:
    """Return the path of etcd, etcdctl or etcdutl: the one that BENCH_ETCD and so on name, or else a new build."""
    return os.environ.get(f"BENCH_{name.upper()}") or go_programs.built(name)


def programs() -> dict[str, list[str]]:
    # The members of `balsa up` keep the record of requests, so its cost belongs in the figures.
    return {"etcd": [peer("etcd"), *PROGRAMS["etcd"][1:]], "balsa": [*PROGRAMS["balsa"], "--record-requests"]}


def chosen_rows(names: Sequence[str]) -> list[str]:
    """Return the rows that BENCH_ROWS selects."""
    try:
        chosen = [row for row in names if re.search(os.environ.get("BENCH_ROWS", ""), row)]
    except re.error as error:
        raise SystemExit(f"BENCH_ROWS is no regular expression: {error}") from None
    if not chosen:
        raise SystemExit(f"BENCH_ROWS matches none of these: {'; '.join(names)}")
    return chosen


def paired(turns: list[dict[str, float]], is_cost: bool) -> dict[str, Any]:
    """Return each store's median, and Balsa's speed-up in each round and in the median one."""
    by_round = [round((turn["balsa"] / turn["etcd"]) ** (-1 if is_cost else 1), 2) for turn in turns]
    return {**_compared(turns), "ratio": round(statistics.median(by_round), 2), "by round": by_round}


def _run(groups: Sequence[_Group], common: str, rest_s: float) -> dict[str, Any]:
    chosen = chosen_rows([row for group in groups for row in group.rows])
    figures: dict[str, Any] = {}
    with versions.chosen() as codes:
        baseline = {BASELINE: codes[BASELINE].program("balsa_store.member")} if BASELINE in codes else {}
        for group in groups:
            if rows := [row for row in group.rows if row in chosen]:
                figures |= uvloop.run(_requests(programs() | baseline, group, rows, common, rest_s))
    return figures


async def _requests(
    commands: dict[str, list[str]], group: _Group, rows: Sequence[str], common: str, rest_s: float
) -> dict[str, Any]:
    figure, unit = ("max_ms", "ms") if group.is_latency else ("per_s", "per s")

    async def rates(turn: int, *loads: str) -> dict[str, float]:
        """Run these loads on each store, and return the figures of the last."""
        found = {}
        for kind in order_of_round(clusters, turn):
            cluster = clusters[kind]
            first = (leaders[kind] + turn) % MEMBERS
            for flags in loads:
                found[kind] = (await load(cluster, first, *common.split(), *flags.split()))[figure]
                is_writing = flags.startswith(("--work=put", "--work=txn"))
                await (until_idle(clusters) if is_writing else asyncio.sleep(rest_s))
        return found

    figures = {}
    async with running(list(commands), commands) as clusters:
        leaders = {kind: await store.leader() for kind, store in clusters.items()}
        await rates(0, *group.prepare)
        for row in rows:
            turns = [await rates(turn, *group.before_each, group.rows[row]) for turn in range(_ROUNDS)]
            figures[f"{row}, {unit}"] = paired(turns, group.is_latency)
            print(row, figures[f"{row}, {unit}"], flush=True)
    return figures


async def _large(kind: str, values: str) -> dict[str, float]:
    """Fill a store, read all of it, and restart it. etcd's resident memory depends on what it has read."""
    async with running((kind,), programs()) as clusters:
        cluster = clusters[kind]
        flags = (f"--keys={_KEYS}", f"--size={_VALUE_BYTES}", f"--values={values}")
        await load(cluster, 0, "--clients=256", f"--total={_KEYS}", *flags)
        await asyncio.sleep(_SETTLE_S)
        fill_s = cluster.cpu_s()
        figures = {
            "CPU to fill, s": fill_s,
            **_memory(cluster, ""),
            "disk of a member, MiB": cluster.disk_mib(),
        }
        await load(cluster, 0, "--work=scan", *flags)
        figures |= {"CPU to read all, s": cluster.cpu_s() - fill_s, **_memory(cluster, " after reading all")}
        await cluster.stop()
        await cluster.restart(*range(MEMBERS))
        figures["CPU to restart, s"] = cluster.cpu_s()
        await asyncio.sleep(_SETTLE_S)
        figures[f"CPU to restart and rest for {_SETTLE_S:g} s, s"] = cluster.cpu_s()
        return figures | _memory(cluster, " after a restart")


def _memory(cluster: Cluster, when: str) -> dict[str, float]:
    """Return the median member's resident memory, and the part of it that is not mapped from a file."""
    members = [cluster.memory_mib(index) for index in range(MEMBERS)]
    return {
        f"{name} of a member{when}, MiB": statistics.median(member[field] for member in members)
        for name, field in (("memory", "VmRSS"), ("anonymous memory", "RssAnon"))
    }


async def _start_etcd() -> float:
    """Time three members whose certificates are made already."""
    async with running(("etcd",), programs()) as clusters:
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


async def load(cluster: Cluster, first: int, *flags: str) -> dict[str, Any]:
    """Run the Go client, which begins at the member `first`, and return its figures."""
    urls = [cluster.urls[number] for number in cluster.live()]
    reach = go_programs.client_flags(urls[first:] + urls[:first], cluster.pki)
    command = [go_programs.built("load"), *reach, *flags]
    done = await asyncio.to_thread(subprocess.run, command, stdout=subprocess.PIPE, check=True)
    if (figures := json.loads(done.stdout))["failed"]:
        raise RuntimeError(f"{figures['failed']} requests have failed: {' '.join(flags)}")
    return figures


def _compared(turns: list[dict[str, float]]) -> dict[str, float]:
    medians = {kind: statistics.median(turn[kind] for turn in turns) for kind in turns[0]}
    ratios = {"ratio": medians["balsa"] / medians["etcd"]}
    if BASELINE in medians:
        ratios[f"balsa / {BASELINE}"] = medians["balsa"] / medians[BASELINE]
    return {name: round(figure, 2) for name, figure in (medians | ratios).items()}
