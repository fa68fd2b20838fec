"""The drivers `scheduling` and `scale`: rows of `balsa bench` on many simulated nodes."""

from __future__ import annotations

from typing import Any

from bench import turns
from bench.cluster import target
from bench.cluster.start import pss_mib
from bench.cluster.target import ONE_OF_EACH
from bench.sizes import scaled
from bench.turns import Figures
from bench.versions import Code


def run() -> dict[str, Any]:
    return turns.of_versions(_scheduling, rounds=3)


def run_scale() -> dict[str, Any]:
    return turns.of_versions(_scale)


def _scheduling(code: Code) -> Figures:
    """Measure pods per second on 100 nodes, and the pause after the active scheduler is killed."""
    found = Figures()
    with target.started(code, "--nodes=0", f"--hollow-nodes={scaled(100, least=2)}") as cluster:
        for each in cluster.bench("scheduling", "--clients=1,16,64", f"--seconds={scaled(10)}"):
            found |= target.figures(str(each.step), each)
        (killed,) = cluster.bench("scheduling", "--fault=kill scheduler leader", f"--seconds={scaled(15, 5)}")
    return found | {
        "killed scheduler: pause (s)": killed.faults[0].pause_s,
        "killed scheduler: failed": killed.failed,
    }


def _scale(code: Code) -> Figures:
    """Measure 10,000 pods on 5,000 nodes. Kubernetes publishes its figures for one process of each kind."""
    with target.started(code, *ONE_OF_EACH, "--nodes=0", f"--hollow-nodes={scaled(5000, 2)}") as cluster:
        found = {
            "balsa up (s)": cluster.start_s,
            "without pods: memory (MiB)": pss_mib(code, cluster.home)["all"],
        }
        for each in cluster.bench("cluster-load", f"--pods={scaled(10_000)}", f"--seconds={scaled(30)}"):
            phase = each.step.phase
            found |= {
                f"{phase}: time (s)": each.seconds,
                f"{phase}: pods per s": each.per_s,
                f"{phase}: failed": each.failed,
                f"{phase}: CPU time (s)": sum(used.cpu_s for used in each.processes),
                f"{phase}: memory (MiB)": sum(used.memory_bytes for used in each.processes) / 2**20,
                **{f"{phase}: p99 of {one.name} (ms)": one.p99_ms for one in each.objectives},
            }
    return found
