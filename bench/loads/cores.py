"""The driver `cores`: how the CPU time of a whole cluster is spread over its processes, and what follows from that
for machines with more cores. 1,500 pods are created, rolled out and deleted on 50 simulated nodes.
"""

from __future__ import annotations

import statistics
from collections import Counter
from typing import Any

from bench import versions
from bench.cluster import sides
from bench.loads import program, rounds

_NODES, _FLAGS = 50, ("-loads=pods", "-scale=0.25")
_SERVERS = {4: 2, 8: 4, 16: 4}  # by cores: the API servers whose figures are projected

CpuSeconds = dict[str, float]  # by process


def run() -> dict[str, Any]:
    with versions.alone() as codes:
        code = codes[versions.TODAY]
        starts = {
            "2": lambda: sides.balsa(code, _NODES, "--apiservers=2"),
            "4": lambda: sides.balsa(code, _NODES, "--apiservers=4"),
            rounds.KUBERNETES: lambda: sides.kubernetes(code, _NODES),
        }
        taken: dict[str, list[CpuSeconds]] = {name: [] for name in starts}
        for _ in range(rounds.ROUNDS):
            for name, start in starts.items():
                with start() as cluster:
                    phases = program.measure(cluster, _FLAGS).values()
                taken[name].append(dict(sum((Counter(each["cpu_s"]) for each in phases), Counter())))
    return {"cpu_s": taken, "projected": {str(cores): projected(taken, cores) for cores in _SERVERS}}


def projected(taken: dict[str, list[CpuSeconds]], cores: int) -> dict[str, float]:
    """Return the seconds that each side would take on so many cores, if a unit of work cost the same there.

    None of Balsa's processes uses more than one core. Kubernetes is assumed to use all of them perfectly.
    """
    ours = (max(sum(each.values()) / cores, *each.values()) for each in taken[str(_SERVERS[cores])])
    theirs = (sum(each.values()) / cores for each in taken[rounds.KUBERNETES])
    return {
        "servers": _SERVERS[cores],
        "balsa_s": statistics.median(ours),
        "kubernetes_s": statistics.median(theirs),
    }
