"""Memory of a member that holds a million keys of 256 bytes, all of them really written."""

from __future__ import annotations

import asyncio
from typing import Any

from bench.store.clusters import NAMES, Cluster
from cluster.bench import chores, etcd, key_space
from cluster.bench.grpc import GrpcClient

KEYS = 1_000_000
VALUE_BYTES = 256
PER_TRANSACTION = 100
SETTLE_S = 10.0


async def measure(clusters: dict[str, Cluster]) -> dict[str, Any]:
    for cluster in clusters.values():
        await fill(cluster, b"/million/", KEYS, VALUE_BYTES)
    await asyncio.sleep(SETTLE_S)
    figures: dict[str, Any] = {
        kind: [cluster.memory_mib(number) for number in range(len(NAMES))]
        for kind, cluster in clusters.items()
    }
    mine, theirs = (max(each["VmRSS"] for each in figures[kind]) for kind in ("balsa", "etcd"))
    figures["balsa / etcd"] = round(mine / theirs, 2)
    return figures


async def fill(cluster: Cluster, prefix: bytes, keys: int, value_bytes: int) -> None:
    """Write the keys from 0 to `keys` in transactions, each with a value of its own."""

    async def write(client: GrpcClient, first: int) -> None:
        pairs = (
            (prefix + b"%010d" % n, b"%0*d" % (value_bytes, n)) for n in range(first, first + PER_TRANSACTION)
        )
        await key_space.ask(client, etcd.TXN, etcd.puts(pairs))

    await chores.for_each(GrpcClient, cluster.key_space().server, range(0, keys, PER_TRANSACTION), write)
