"""Creates, reads and watches of 1 KiB ConfigMaps through two API servers of either version, and through
kube-apiserver where it is installed."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from contextlib import ExitStack
from typing import Any

import uvloop

from bench.apiserver import load
from bench.apiserver.load import Target
from bench.former import code, kubernetes
from bench.former.code import Code
from bench.former.turns import Figures, compare

ROUNDS = 5
DURATION_S = 1.5
API_ONLY = ("--nodes=0", "--schedulers=0", "--controller-managers=0")

Measure = Callable[[Target], Coroutine[None, None, Figures]]


def run_alone() -> dict[str, Any]:
    """Measure without a baseline commit."""
    return run(code.alone)


def run(versions: code.Versions = code.both) -> dict[str, Any]:
    with versions() as codes:
        return _one_member(codes) | compare(codes, _three_members, ROUNDS)


def _one_member(codes: dict[str, Code]) -> dict[str, Figures]:
    with ExitStack() as stack:
        homes = {name: stack.enter_context(each.home()) for name, each in codes.items()}
        for name, home in homes.items():
            codes[name].balsa(home, "up", "--stores=1", *API_ONLY)
        if kubernetes.is_installed():
            homes["Kubernetes"] = stack.enter_context(kubernetes.running(codes[code.TODAY]))
        targets = {name: Target(home) for name, home in homes.items()}
        for target in targets.values():
            uvloop.run(target.once(load.create(0, "l")))
        gets = [_requests(f"get, {clients} clients", load.get, clients) for clients in (1, 64)]
        creates = [_requests(f"create, {clients} clients", load.create, clients) for clients in (1, 16, 64)]
        figures: dict[str, Figures] = {}
        for measure in (*gets, _watch, *creates):
            figures |= compare(targets, lambda target, measure=measure: uvloop.run(measure(target)), ROUNDS)
        return figures


def _three_members(version: Code) -> Figures:
    """A new cluster each time: it is chance whether an API server asks the leader or a follower."""
    with version.home() as home:
        version.balsa(home, "up", *API_ONLY)
        target, measure = Target(home), _requests("create, 64 clients, three members", load.create, 64)
        uvloop.run(measure(target))  # opens the connections to the store
        return uvloop.run(measure(target))


def _requests(name: str, make: Callable[[int], bytes], clients: int) -> Measure:
    async def measure(target: Target) -> Figures:
        result, _ = await target.load(make, clients, DURATION_S)
        assert not result.failures, f"{name}: {result.failures} requests failed"
        return {f"{name} (per s)": result.per_s, f"{name} (p99, ms)": result.p99_ms}

    return measure


async def _watch(target: Target) -> Figures:
    found = await load.watch(target, 1, DURATION_S)
    return {
        "100 watchers (events per s)": found["events/s"],
        "100 watchers (p99, ms)": found["delay (ms)"]["p99"],
    }
