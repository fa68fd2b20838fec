"""`balsa bench cluster-load` on a default cluster of Balsa and on Kubernetes, both with Balsa's simulated nodes.

Kubernetes has one etcd and one process of each kind, with the limits of its clients lifted. Memory and CPU time are
of all processes of either side, the simulated nodes included, and without the load generator. Signs of overload are
counted for Balsa only, from its logs.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Any

import uvloop

from bench.failover import table
from bench.failover.balsa import Balsa
from bench.former import kubernetes
from bench.former.code import Code, alone
from cluster.bench import owner, plan, targets
from cluster.bench.cluster_load.phases import ClusterLoad
from cluster.bench.connection import Server
from cluster.bench.namespace import Namespace, pages
from cluster.components import hollow_node
from cluster.home import Home
from cluster.state import spec_file

NODES, PODS, PODS_PER_NODE = 200, 6000, 30
LARGEST_PODS = int(os.environ.get("BENCH_PODS", 150_000))
LARGEST_QUOTA = f"--flag=store=--quota-backend-bytes={8 * 2**30}"  # as etcd is given for such clusters
KILL = "kill the store's leader"
REST_S = 10.0
OF_OVERLOAD = {  # since the start, as the logs have them
    "relists": "listing again",
    "late leases": "lease not renewed in time",
    "lost leases": "lease lost",
    "elections, the first included": "standing for election",
}
LIFTED = ("--kube-api-qps=5000", "--kube-api-burst=5000")

Figures = dict[str, dict[str, float]]
Cluster = tuple[Home, Callable[[], dict[str, int]]]


def run() -> dict[str, Figures]:
    with alone() as versions:
        [code] = versions.values()
        with _balsa(code, NODES) as cluster:
            ours = _measure(cluster, PODS, plan.PHASES)
        with _kubernetes(code, NODES) as cluster:
            theirs = _measure(cluster, PODS, plan.PHASES)
    return {"balsa": ours, "kubernetes": theirs, "balsa / kubernetes": _ratios(ours, theirs)}


def run_growth() -> dict[str, Figures]:
    found = {}
    with alone() as versions:
        [code] = versions.values()
        for name, pods in (("small", 3000), ("large", 30_000)):
            with _balsa(code, pods // PODS_PER_NODE) as cluster:
                found[name] = _measure(cluster, pods, (plan.CREATE, plan.REST, plan.DELETE))
    return {**found, "large / small": _ratios(found["large"], found["small"])}


def run_largest() -> dict[str, Any]:
    """Fill the cluster, then kill the store's leader under clients that never send a request twice."""
    with alone() as versions:
        [code] = versions.values()
        with _balsa(code, LARGEST_PODS // PODS_PER_NODE, LARGEST_QUOTA) as cluster:
            found = _measure(cluster, LARGEST_PODS, (plan.CREATE, plan.REST))
            faults = Balsa(cluster[0])
            rows = asyncio.run(table.measure(faults.api, {}, {KILL: faults.faults()[KILL]}, 1))
    return {**found, KILL: rows[KILL].figures()}


def _ratios(ours: Figures, theirs: Figures) -> Figures:
    return {
        phase: {
            name: round(value / theirs[phase][name], 2)
            for name, value in row.items()
            if theirs[phase].get(name)
        }
        for phase, row in ours.items()
    }


def _measure(cluster: Cluster, pods: int, phases: Sequence[str]) -> Figures:
    home, pids = cluster

    async def measure() -> Figures:
        await (namespace := Namespace(targets.kubernetes(home.admin), owner.new_id())).create()
        load, found = ClusterLoad(namespace, pods, asyncio.Event(), pids), {}
        await load.prepare()
        for step in plan.steps([plan.CLUSTER_LOAD], plan.Choices(pods=pods)):
            if step.phase in phases:
                result = await load.measure(step, REST_S)
                found[step.phase] = {
                    "seconds": round(result.seconds, 1),
                    "pods_per_s": result.per_s,
                    "cpu_ms_per_pod": round(
                        sum(each.cpu_s for each in result.processes) * 1e3 / result.succeeded, 1
                    ),
                    "memory_mib": sum(each.memory_bytes for each in result.processes) >> 20,
                    "failed": result.failed,
                    **{name: _logged(home, line) for name, line in OF_OVERLOAD.items()},
                    "nodes that turned NotReady": await _count_not_ready(namespace.server),
                    "restarted": sum(each.restarted for each in result.processes),
                    **{f"p99_ms of {each.name}": each.p99_ms for each in result.objectives},
                }
                used = ", ".join(
                    f"{each.name} {each.cpu_s:.0f} s {each.memory_bytes >> 20} MiB"
                    for each in result.processes
                )
                print(f"{step.title}: {found[step.phase]}\n  {used}", file=sys.stderr)
        return found

    return uvloop.run(measure())


async def _count_not_ready(server: Server) -> int:
    events = "/api/v1/namespaces/default/events?fieldSelector=reason%3DNodeNotReady"
    return sum([len(page["items"] or ()) async for page in pages(server, events)])


def _logged(home: Home, line: str) -> int:
    return sum(each.read_text().count(line) for each in home.root.glob("logs/*.log"))


@contextmanager
def _balsa(code: Code, nodes: int, *flags: str) -> Iterator[Cluster]:
    with code.home() as home:
        code.balsa(home, "up", f"--hollow-nodes={nodes}", *flags)
        yield home, lambda: code.pids(home)


@contextmanager
def _kubernetes(code: Code, nodes: int) -> Iterator[Cluster]:
    with code.home() as home, ExitStack() as stack:
        code.balsa(
            home, "up", "--stores=1", "--nodes=0", "--hollow-nodes=1"
        )  # for its certificates and ports
        code.balsa(home, "down")
        spec, pki, hollow = spec_file.load(home), home.pki, hollow_node.PROCESS
        assert spec is not None
        pids = kubernetes.start_servers(stack, home, spec)
        commands = {
            "kube-controller-manager": [
                *("kube-controller-manager", f"--kubeconfig={pki}/controller-manager.kubeconfig", *LIFTED),
                *("--secure-port=0", "--use-service-account-credentials", f"--root-ca-file={pki}/ca.crt"),
                *(
                    f"--service-account-private-key-file={pki}/sa.key",
                    f"--flex-volume-plugin-dir={home.root}/flex",
                ),
            ],
            "kube-scheduler": [
                "kube-scheduler",
                f"--kubeconfig={pki}/scheduler.kubeconfig",
                "--secure-port=0",
                *LIFTED,
            ],
            hollow: [
                *(
                    *code.program("cluster.cli"),
                    "hollow-node",
                    f"--kubeconfig={home.admin}",
                    f"--count={nodes}",
                ),
                f"--secure-port={spec.ports[hollow]}",
                *(f"--tls-cert-file={pki / hollow}.crt", f"--tls-private-key-file={pki / hollow}.key"),
            ],
        }
        pids |= {name: kubernetes.start(stack, command) for name, command in commands.items()}
        kubernetes.wait_ready(home, spec, hollow)
        kubernetes.wait_for_controllers(home, spec)
        yield home, lambda: pids
