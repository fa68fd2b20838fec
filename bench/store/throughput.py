"""Puts and linearizable ranges by many clients, by gRPC and by the JSON gateway, Balsa and etcd turn about.

Each round begins its clients at another member, so that one client is at the leader once in three rounds.
"""

from __future__ import annotations

import asyncio
from typing import Any

from bench import generator
from bench.report import spread
from bench.store.clusters import NAMES, Cluster
from cluster.bench import loads
from cluster.bench.plan import JSON, PROTOBUF
from cluster.bench.result import Result

ROUNDS = len(NAMES)
DURATION_S = 3.0
REST_S = 0.5
CLIENTS = {"put": (1, 16, 64, 256), "range": (1, 16, 64)}
ROWS = {
    f"{work}, {clients} clients, {name}": generator.step(f"store-{work}", clients=clients, encoding=encoding)
    for name, encoding in (("gRPC", PROTOBUF), ("JSON", JSON))
    for work, counts in CLIENTS.items()
    for clients in counts
}


async def measure(clusters: dict[str, Cluster]) -> dict[str, Any]:
    figures: dict[str, Any] = {}
    for row, step in ROWS.items():
        results: dict[str, list[Result]] = {kind: [] for kind in clusters}
        cpu_s = dict.fromkeys(clusters, 0.0)
        for number in range(ROUNDS):
            for kind, cluster in clusters.items():
                async with loads.of(step, cluster.key_space(number)) as load:
                    await asyncio.sleep(REST_S)
                    before_s = cluster.cpu_s()
                    results[kind].append(await generator.measure_prepared(load, step, DURATION_S))
                    cpu_s[kind] += cluster.cpu_s() - before_s
        figures[row] = _compare(results, cpu_s)
        print(row, figures[row]["balsa / etcd"], flush=True)
    return figures


def _compare(results: dict[str, list[Result]], cpu_s: dict[str, float]) -> dict[str, Any]:
    summary: dict[str, Any] = {
        kind: {
            "per second": spread([each.per_s for each in rounds]),
            "p50 ms": spread([each.latency_ms["p50"] for each in rounds])["p50"],
            "p99 ms": spread([each.latency_ms["p99"] for each in rounds])["p50"],
            "failures": sum(each.failed for each in rounds),
            "members' CPU per request, us": round(
                cpu_s[kind] / sum(each.succeeded * (1 + generator.WARM_UP_SHARE) for each in rounds) * 1e6
            ),
            "generator's cores": round(max(each.generator_cpu_share for each in rounds), 2),
        }
        for kind, rounds in results.items()
    }
    mine, theirs = summary["balsa"], summary["etcd"]
    summary["balsa / etcd"] = round(mine["per second"]["p50"] / theirs["per second"]["p50"], 2)
    summary["p99, balsa / etcd"] = round(mine["p99 ms"] / theirs["p99 ms"], 2)
    return summary
