"""What the test kit adds to `balsa up` before a session's first test, and the time to restore 50 objects."""

from __future__ import annotations

import time
from typing import Any

from balsa_cluster import Cluster
from bench.report import spread

SESSIONS, RESTORES, OBJECTS = 3, 3, 50
BARS = {"before the first test, beyond balsa up (s)": 0.3, "restore (s)": 0.3}


def run() -> dict[str, Any]:
    ups, firsts, restores = [], [], []
    for _ in range(SESSIONS):
        began = time.monotonic()
        with Cluster():
            ups.append(time.monotonic() - began)
        began = time.monotonic()
        with Cluster(restores=True) as cluster:
            cluster.snapshot()  # as the pytest plugin does
            firsts.append(time.monotonic() - began - ups[-1])
            _write(cluster, "before")
            cluster.snapshot()
            restores += [_restore_s(cluster) for _ in range(RESTORES)]
    return {
        "balsa up (s)": spread(ups),
        **dict(zip(BARS, map(spread, (firsts, restores)), strict=True)),
        "bars": BARS,
    }


def _restore_s(cluster: Cluster) -> float:
    _write(cluster, "after")
    began = time.monotonic()
    cluster.restore()
    return time.monotonic() - began


def _write(cluster: Cluster, value: str) -> None:
    for number in range(OBJECTS):
        metadata = {"name": f"settings-{number}"}
        cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"is": value}})
