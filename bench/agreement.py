"""Whether `balsa bench` measures what other generators do: wrk for the API and h2load for gRPC, in turns.

The watch is held against a plain reader instead, since neither program follows a stream. Each gets the same
requests, credentials and number of connections. The servers are Balsa's, and Kubernetes and etcd where they are
installed. Debian has the two programs in `wrk` and `nghttp2-client`.
"""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any

import uvloop

from bench import generator
from bench.apiserver import plain_watch
from bench.apiserver.load import Target, of_config_maps
from bench.former import code, kubernetes
from bench.former.apiserver import API_ONLY
from bench.former.code import TODAY, Code
from bench.former.turns import Figures, compare
from bench.store.clusters import PROGRAMS
from certs.kubeconfig import KubeConfig
from cluster.bench import etcd, key_space, loads, objects, targets
from cluster.bench.grpc import GrpcClient
from cluster.bench.http1 import HttpClient
from cluster.bench.key_space import KeySpace
from cluster.bench.loads.api import ACCEPT
from cluster.bench.namespace import ask
from cluster.bench.plan import Step
from cluster.bench.result import Result
from cluster.state.ports import free_ports

ROUNDS, SECONDS, CLIENTS = 7, 1, 16
GET = generator.step("api-get", clients=CLIENTS, objects=1)
CREATE = of_config_maps("api-create", clients=CLIENTS)
WATCH = of_config_maps("api-watch", watchers=100)
PUT = generator.step("store-put", clients=CLIENTS, objects=1)
# wrk's percentiles are corrected for coordinated omission, and ours only at a fixed rate: so its rate is taken.
WRK_CREATE = """
local number = {first}
wrk.headers["Content-Type"] = "application/json"
function request()
  number = number + 1
  return wrk.format("POST", nil, nil, (string.gsub([[{body}]], "{name}", string.format("other-%010d", number))))
end
"""


def run() -> dict[str, Any]:
    if missing := [each for each in ("wrk", "h2load") if not shutil.which(each)]:
        raise SystemExit(f"this driver needs {' and '.join(missing)}")
    figures: dict[str, Any] = {"load average before": round(os.getloadavg()[0], 1)}
    with code.alone() as codes:
        for name, target in _api_servers(codes[TODAY]):
            for step in (GET, CREATE):
                ours = partial(target.measure, step, SECONDS)
                figures[f"{name}: {step}"] = _in_turns(ours, "wrk", partial(_wrk, target, step))
            ours = partial(target.measure, WATCH, SECONDS)
            figures[f"{name}: {WATCH}"] = _in_turns(ours, "plain reader", partial(_plain_reader, target))
        for name in ("balsa", "etcd") if shutil.which("etcd") else ("balsa",):
            with codes[TODAY].home() as home, _member(name, home.root) as space:
                ours = partial(generator.measure, loads.of(PUT, space), PUT, SECONDS)
                figures[f"{name}: {PUT}"] = _in_turns(ours, "h2load", partial(_h2load, space, home.root))
    return figures | {"load average after": round(os.getloadavg()[0], 1)}


def _in_turns(ours: Callable[[], Any], program: str, theirs: Callable[[], Figures]) -> dict[str, Figures]:
    def measure() -> Figures:
        found: Result = uvloop.run(ours())
        assert not found.errors, found.errors
        return {
            "per s": found.per_s,
            "p50, ms": found.latency_ms["p50"],
            "generator share": found.generator_cpu_share,
        }

    return compare({TODAY: measure, program: theirs}, lambda each: each(), ROUNDS)


# ---- the API


def _api_servers(today: Code) -> Iterator[tuple[str, Target]]:
    with today.home() as home:
        # Between two API servers, chance would divide each generator's connections in another way.
        today.balsa(home, "up", "--stores=1", "--apiservers=1", *API_ONLY)
        yield "balsa", _with_token(Target(home))
    if kubernetes.is_installed():
        with kubernetes.running(today) as home:
            yield "Kubernetes", _with_token(Target(home))


def _with_token(target: Target) -> Target:
    """Change from the client certificate to a token, since wrk can show none."""
    account = {"kind": "ServiceAccount", "name": objects.SERVICE_ACCOUNT, "namespace": target.namespace.name}
    role = {"kind": "ClusterRole", "name": "cluster-admin", "apiGroup": "rbac.authorization.k8s.io"}
    binding = {"metadata": {"name": "bench"}, "subjects": [account], "roleRef": role}

    async def token() -> str:
        with HttpClient(target.server) as client:
            await ask(client, "POST", "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding)
            path = f"{target.namespace.collection('serviceaccount')}/{objects.SERVICE_ACCOUNT}/token"
            return (await ask(client, "POST", path, {"spec": {}}))["status"]["token"]

    config = replace(KubeConfig.load(target.home.kubeconfig), cert_data=b"", token=uvloop.run(token()))
    target.server = target.namespace.server = targets.api_server(config)
    return target


def _wrk(target: Target, step: Step) -> Figures:
    words = ["wrk", "-t1", f"-c{CLIENTS}", f"-d{SECONDS + 1}s", "--timeout=10s"]
    words += ["-H", f"Authorization: {target.server.token}", "-H", f"Accept: {ACCEPT[step.encoding]}"]
    path = f"{target.namespace.collection(step.kind)}/{objects.name(0)}"
    if step == CREATE:
        script, path = target.home.root / "create.lua", target.config_maps
        body, first = target.config_map.body(0).decode(), next(target.numbers) * 100
        script.write_text(WRK_CREATE.format(first=first, body=body, name=objects.name(0).replace("-", "%-")))
        words += ["-s", str(script)]
    printed = _output([*words, target.server.urls[0] + path])
    assert "Non-2xx" not in printed, printed
    return {"per s": float(re.findall(r"Requests/sec:\s+(\S+)", printed)[0])}


def _plain_reader(target: Target) -> Figures:
    reading = plain_watch.events_per_s(target, WATCH.watchers, SECONDS * generator.WARM_UP_SHARE, SECONDS)
    return {"per s": asyncio.run(reading)}


# ---- the store


@contextmanager
def _member(name: str, directory: Path) -> Iterator[KeySpace]:
    """Run a store of one member without TLS, since h2load can show no client certificate."""

    async def answer() -> None:
        with GrpcClient(space.server) as client:
            await key_space.ask(client, etcd.RANGE, etcd.range_(b"ready"))

    url, peer_url = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    flags = ["--name=m", f"--data-dir={directory / 'data'}", f"--initial-cluster=m={peer_url}"]
    flags += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
    flags += [f"--listen-peer-urls={peer_url}", f"--initial-advertise-peer-urls={peer_url}"]
    space = KeySpace(targets.etcd([url]), generator.RUN)
    with ExitStack() as stack:
        stack.callback(
            stack.enter_context(subprocess.Popen([*PROGRAMS[name], *flags], stderr=subprocess.DEVNULL)).kill
        )
        uvloop.run(answer())
        yield space


def _h2load(space: KeySpace, directory: Path) -> Figures:
    body, log = directory / "put", directory / f"log-{time.monotonic_ns()}"
    message = etcd.put(space.key(0), os.urandom(PUT.size_bytes))
    body.write_bytes(b"\0" + len(message).to_bytes(4, "big") + message)
    words = ["h2load", f"-c{CLIENTS}", "-m1", f"-D{SECONDS}", "--warm-up-time=200ms", f"--data={body}"]
    words += ["-H", "content-type: application/grpc", "-H", "te: trailers", f"--log-file={log}"]
    printed = _output([*words, space.server.urls[0] + etcd.PUT])
    assert " 0 failed" in printed, printed
    took_us = [int(line.split()[2]) for line in log.read_text().splitlines()]
    return {"per s": float(re.findall(r"(\S+) req/s", printed)[0]), "p50, ms": median(took_us) / 1e3}


def _output(words: list[str]) -> str:
    return subprocess.run(words, check=True, capture_output=True, text=True).stdout
