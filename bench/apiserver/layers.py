"""Where the time of a create and of a watch event goes: what the client waits for, and what the processor does.

The waiting is measured without a profile: the client's, the store's share of it by the apiserver's own metric, the
sync's share of that by the store's. The processor time is divided by a profile of the running server. Profiling
slows Python's functions and leaves compiled code (event loop, TLS, sockets) as it is: so compiled code counts as
it was seen, and the rest of what the processor spent without a profile is divided by the profile's shares.
"""

from __future__ import annotations

import asyncio
import re
from typing import Any

import uvloop

from bench.apiserver.load import WATCHERS, Target, of_config_maps
from bench.cluster.home import fresh_home, start
from bench.cluster.load import cpu
from certs.kubeconfig import KubeConfig
from cluster import client
from cluster.bench.generator import Generator, Pace
from cluster.home import Home
from cluster.state import spec_file

CLIENTS = (1, 16)
DURATION_S = 10.0
PROFILE_S = 6.0
MARGIN_S = 2.0
PROFILE = f"/debug/pprof/profile?seconds={PROFILE_S}&clock=cpu"
WATCHED = of_config_maps("api-watch", watchers=WATCHERS)
CREATES = '{group="",operation="create",resource="configmaps"}'
STORE_WAIT, SYNC_WAIT = "of it, the store (mean)", "of it, a sync of the store's log (mean)"

ANSWER, FEED, STORE_ANSWER = (
    "http1/connection.py:_serve",
    "watch_cache/feed.py:run",
    "component/http_connection.py:data_received",
)
CHANNEL = "client/channel.py:data_received"
STEPS = {  # what each begins with; all are called, in the end, by ANSWER
    "authentication": "apiserver/pipeline.py:_authenticate",
    "priority and fairness": "flowcontrol/fairness.py:admit",
    "authorization": "apiserver/pipeline.py:_authorize",
    "body: read, decode, check fields": "handlers/body.py:read_object",
    "managed fields": "handlers/managers.py:record_create",
    "mutating admission": "admission/chain.py:mutate",
    "validation": "apiserver/rules.py:validate_create",
    "validating admission": "admission/chain.py:validate",
    "store: encode and send": "storage/objects.py:create",
    "answer: encode": "handlers/respond.py:stored_object",
}
WATCH, SEND, WRITE = "handlers/watch.py:run", "handlers/watch.py:_send_changes", "http1/wire.py:write_chunk"
_LINE = re.compile(r"^\s*(?:\d+/)?(\d+)\s+\S+\s+\S+\s+(\S+)\s+\S+\s+(.+):\d+\((\w+)\)$", re.MULTILINE)
_TOTAL = re.compile(r"in ([\d.]+) seconds")


def run() -> dict[str, Any]:
    with fresh_home() as home:
        start(home, stores=1, apiservers=1, nodes=0, schedulers=0, controller_managers=0)
        return uvloop.run(_measure(Target(home)))


async def _measure(target: Target) -> dict[str, Any]:
    await target.measure(of_config_maps("api-create", clients=1))
    creates = {f"{clients} clients": await _layers(target, clients) for clients in CLIENTS}
    return {**creates, "one event of 100 watchers (µs)": await _event_layers(target)}


async def _event_layers(target: Target) -> dict[str, float]:
    """The time without a profile, divided by the shares that one has."""
    plain_s: dict[str, float] = {}
    async with target.load(WATCHED) as watched:
        with cpu(target.home, plain_s):
            events = (await Generator(watched, Pace(1, DURATION_S)).run()).sent * WATCHERS
        profiling = asyncio.create_task(_profile(target))
        await Generator(watched, Pace(1, PROFILE_S + MARGIN_S)).run()
    profile, profiled_s = await profiling
    spent_s, _ = _functions(profile)
    parts_s = {
        "from the store into the cache": spent_s[STORE_ANSWER] + spent_s[FEED],
        "waking the watcher": spent_s[WATCH] - spent_s[SEND],
        "selecting, encoding, counting": spent_s[SEND] - spent_s[WRITE],
        "TLS and the socket": spent_s[WRITE],
    }
    parts_s["its share of the write, and the event loop"] = profiled_s - sum(parts_s.values())
    event_us = plain_s["apiserver-1"] / events * 1e6
    return {
        name: round(event_us * each / profiled_s, 1) for name, each in {"all": profiled_s, **parts_s}.items()
    }


async def _layers(target: Target, clients: int) -> dict[str, Any]:
    plain, waits = await _creates(target, clients, DURATION_S)
    profiling = asyncio.create_task(_profile(target))
    await target.measure(of_config_maps("api-create", clients=clients), PROFILE_S + MARGIN_S)
    profile, profiled_s = await profiling
    return {
        "per second": plain["per second"],
        "waiting (ms)": waits,
        "processor of the apiserver (µs)": divided(profile, profiled_s, plain["apiserver-1"]),
        "processor of the store (µs)": round(plain["store-1"]),
    }


async def _profile(target: Target) -> tuple[str, float]:
    """From when the load is there; and what the apiserver spent on the processor meanwhile."""
    await asyncio.sleep(MARGIN_S / 2)
    spent_s: dict[str, float] = {}
    with cpu(target.home, spent_s):
        profile = await target.get(PROFILE)
    return profile.decode(), spent_s["apiserver-1"]


async def _creates(
    target: Target, clients: int, duration_s: float
) -> tuple[dict[str, float], dict[str, float]]:
    """How many a second, and each process's microseconds on the processor for one; the waiting for one, in ms."""
    before = await asyncio.to_thread(_counters, target.home)
    spent: dict[str, float] = {}
    with cpu(target.home, spent):
        result = await target.measure(of_config_maps("api-create", clients=clients), duration_s)
    after = await asyncio.to_thread(_counters, target.home)
    waits = {"client (median)": result.latency_ms["p50"]}
    for name, (sum_s, count) in after.items():
        waits[name] = round((sum_s - before[name][0]) / (count - before[name][1]) * 1e3, 3)
    creates = after[STORE_WAIT][1] - before[STORE_WAIT][1]
    return {
        "per second": round(result.per_s),
        **{name: seconds / creates * 1e6 for name, seconds in spent.items()},
    }, waits


def _counters(home: Home) -> dict[str, tuple[float, float]]:
    """Sum and count of each histogram that says how long something was waited for."""
    running = spec_file.load(home)
    assert running is not None
    api = KubeConfig.load(home.kubeconfig).ssl_context()
    store = client.store_context(home)
    found = {}
    for name, url, context, series, labels in (
        (STORE_WAIT, running.server(), api, "etcd_request_duration_seconds", CREATES),
        (SYNC_WAIT, running.store_endpoints()[0], store, "etcd_disk_wal_fsync_duration_seconds", ""),
    ):
        text = client.get(f"{url}/metrics", context)[1].decode()
        found[name] = (_value(text, f"{series}_sum{labels}"), _value(text, f"{series}_count{labels}"))
    return found


def _value(text: str, series: str) -> float:
    return float(text.partition(f"\n{series} ")[2].partition("\n")[0] or 0)


def _functions(profile: str) -> tuple[dict[str, float], dict[str, int]]:
    """Seconds in each, with what it calls; and how often it was called."""
    spent_s, calls = {}, {}
    for number, seconds, path, name in _LINE.findall(profile):
        function = f"{'/'.join(path.split('/')[-2:])}:{name}"
        spent_s[function], calls[function] = float(seconds), int(number)
    return spent_s, calls


def divided(profile: str, profiled_s: float, plain_us: float) -> dict[str, int]:
    """For one create, in µs. Raises LookupError when a step's function has another name now."""
    spent_s, calls = _functions(profile)
    total_s, creates = float(_TOTAL.findall(profile)[0]), calls[STEPS["managed fields"]]
    compiled_us = (profiled_s - total_s) / creates * 1e6
    python_us = plain_us - compiled_us

    def of(seconds: float) -> int:
        return round(python_us * seconds / total_s)

    steps = {name: of(spent_s[function]) for name, function in STEPS.items()}
    within_s = sum(spent_s[function] for function in STEPS.values())
    return {
        "all": round(plain_us),
        "event loop, TLS, sockets (compiled)": round(compiled_us),
        "HTTP server": of(
            total_s - spent_s[ANSWER] - spent_s[FEED] - spent_s[STORE_ANSWER] - spent_s[CHANNEL]
        ),
        "between the steps": of(spent_s[ANSWER] - within_s),
        **steps,
        "store: read its answers and events": of(spent_s[STORE_ANSWER] + spent_s[CHANNEL]),
        "watch cache": of(spent_s[FEED]),
    }
