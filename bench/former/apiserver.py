"""ConfigMaps as JSON and pods as protobuf through two API servers of either version, and through kube-apiserver
where it is installed."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import Any

import uvloop

from bench import generator
from bench.apiserver.load import Target, measure_cheap_watch, of_config_maps
from bench.former import code, kubernetes
from bench.former.code import Code
from bench.former.turns import Figures, compare
from bench.generator import step
from cluster.bench.plan import JSON, PROTOBUF, TABLE, Step
from cluster.bench.result import Result
from cluster.home import Home

ROUNDS = 3
DURATION_S = 1.25
REPEAT_FOR_S = 90.0  # later, no round is taken again, so that the whole ends within five minutes
API_ONLY = ("--nodes=0", "--schedulers=0", "--controller-managers=0")
LISTS = {f"list 1,000 pods, {each}": step("api-list", encoding=each) for each in (PROTOBUF, TABLE)}
ROWS = {
    **{f"get ConfigMap, {n} clients": of_config_maps("api-get", clients=n) for n in (1, 64)},
    "get pod, protobuf, 16 clients": step("api-get"),
    "ConfigMap events, 100 watchers": of_config_maps("api-watch", watchers=100),
    "pod events, protobuf, 10 watchers": step("api-watch"),
    **{f"create ConfigMap, {n} clients": of_config_maps("api-create", clients=n) for n in (1, 16, 64)},
    **{f"create pod, protobuf, {n} clients": step("api-create", clients=n) for n in (1, 16)},
    "create pod, JSON, 16 clients": step("api-create", encoding=JSON),
    "apply Deployment, 16 clients": step("api-apply", objects=16),
}

Compare = Callable[[dict[str, Any], Callable[[Any], Figures]], dict[str, Figures]]


def run_alone() -> dict[str, Any]:
    """Measure without a baseline commit."""
    return run(code.alone)


def run(versions: code.Versions = code.both) -> dict[str, Any]:
    in_turns = partial(compare, rounds=ROUNDS, repeat_until_s=time.monotonic() + REPEAT_FOR_S)
    with versions() as codes:
        return _one_member(codes, in_turns) | in_turns(codes, _three_members)


def _one_member(codes: dict[str, Code], in_turns: Compare) -> dict[str, Figures]:
    with ExitStack() as stack:
        homes = {name: stack.enter_context(each.home()) for name, each in codes.items()}
        for name, home in homes.items():
            codes[name].balsa(home, "up", "--stores=1", *API_ONLY)
        if kubernetes.is_installed():
            homes["Kubernetes"] = stack.enter_context(kubernetes.running(codes[code.TODAY]))
        figures = _lists(homes, in_turns)
        targets = {name: Target(home) for name, home in homes.items()}
        for name, each in ROWS.items():
            figures |= in_turns(targets, partial(_requests, name, each))
        return figures | in_turns(targets, _cheap_watch)


def _lists(homes: dict[str, Home], in_turns: Compare) -> dict[str, Figures]:
    """A list may take as long as a turn, so its rate is the inverse of its median time."""

    def first(target: Target) -> Figures:
        uvloop.run((load := target.load(step("api-list"))).prepare())
        return {"first list of 1,000 pods, protobuf, one sample (per s)": 1 / load.first_s}

    def again(name: str, target: Target) -> Figures:
        found = uvloop.run(generator.measure_prepared(target.load(LISTS[name]), LISTS[name], 2 * DURATION_S))
        assert not found.errors, f"{name}: {found.errors}"
        return {f"{name} (per s)": 1e3 / found.latency_ms["p50"]}

    targets = {name: Target(home, "listed") for name, home in homes.items()}
    figures = compare(targets, first, 1, repeat_until_s=0)
    for name in LISTS:
        figures |= in_turns(targets, partial(again, name))
    return figures


def _three_members(version: Code) -> Figures:
    """A new cluster each time: it is chance whether an API server asks the leader or a follower."""
    with version.home() as home:
        version.balsa(home, "up", *API_ONLY)
        name = "create ConfigMap, 64 clients"
        measure = partial(_requests, f"{name}, three members", ROWS[name], Target(home))
        measure()  # opens the connections to the store
        return measure()


def _requests(name: str, of: Step, target: Target) -> Figures:
    return _figures(name, uvloop.run(target.measure(of, DURATION_S)))


def _cheap_watch(target: Target) -> Figures:
    found = uvloop.run(measure_cheap_watch(target, DURATION_S))
    return _figures("ConfigMap events, 100 watchers with cheap readers", found)


def _figures(name: str, found: Result) -> Figures:
    assert not found.errors, f"{name}: {found.errors}"
    figures = {f"{name} (per s)": found.per_s, f"{name} (p99, ms)": found.latency_ms["p99"]}
    return figures | (
        {f"{name} (generator's share of a core)": found.generator_cpu_share} if found.step.watchers else {}
    )
