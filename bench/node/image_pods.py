"""What a pod of an image costs: time, beside the pods of the first release, which ran the machine's programs;
memory beyond its own program; and the disk for ten images that share a base and run on three nodes.

Both clusters run during the whole measurement, and are asked in turns. The first release is taken from git.
"""

from __future__ import annotations

import asyncio
import os
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from bench.cluster import pods, shell_image
from bench.cluster.home import fresh_home, running
from certs.kubeconfig import KubeConfig
from cluster import control
from cluster.home import Home
from cluster.supervisor.process_table import pss_bytes
from control_plane.client.client import Client
from control_plane.client.gvr import PODS
from node.images import store
from tests.compatibility import release
from tests.node.images.build import Image, layer
from tests.node.images.registry import Registry

BURSTS, IMAGES, NODES = 2, 10, 3
BASE_BYTES = 100 << 20
MIB = 1 << 20
BARS = {"one pod": 1.3, "many at once": 1.2, "memory (MiB)": 3, "copies of the base": 1}


@dataclass
class _Side:
    client: Client
    watcher: pods.Watcher
    image: str
    one_s: list[float] = field(default_factory=list)
    many_s: list[float] = field(default_factory=list)


def run() -> dict[str, Any]:
    shell_image.load()
    with _first_release() as before, running() as now:
        return asyncio.run(_measure(before, now))


@contextmanager
def _first_release() -> Iterator[Home]:
    with tempfile.TemporaryDirectory() as source, fresh_home() as home:
        first = release.take(1, Path(source))
        # Otherwise each of its processes compiles the schemas, which can outlast its start.
        subprocess.run(
            [sys.executable, "-m", "control_plane.api.build"], cwd=source, check=True, capture_output=True
        )
        try:
            first.balsa(home.root, "up")
            yield home
        finally:
            first.balsa(home.root, "down")


async def _measure(before: Home, now: Home) -> dict[str, Any]:
    async with AsyncExitStack() as stack:
        old, new = await _side(stack, before, pods.HOST), await _side(stack, now, pods.UNPACKED)
        for number in range(pods.ONE_BY_ONE):
            for side in (old, new):
                side.one_s.append(
                    await pods.start_one(side.client, side.watcher, f"one-{number}", side.image)
                )
        agent_bytes, memory = _agent_bytes(now), []
        for number in range(BURSTS):
            prefix = f"many-{os.getpid()}-{number}"
            for side in (old, new):
                side.many_s.append(await pods.start_many(side.client, side.watcher, prefix, side.image))
                if side is new:
                    memory.append(_shims_bytes(prefix) + _agent_bytes(now) - agent_bytes)
                await pods.delete_all(side.client)
        return {
            "one pod, POST to Running, p50": _compared(old.one_s, new.one_s),
            f"{pods.AT_ONCE} at once on one node": _compared(old.many_s, new.many_s),
            "memory of a pod in its shim and the agent (PSS, MiB)": round(
                max(memory) / pods.AT_ONCE / MIB, 2
            ),
            f"disk for {IMAGES} images on {NODES} nodes": await _disk(new, now),
            "bars": BARS,
        }


async def _side(stack: AsyncExitStack, home: Home, image: str) -> _Side:
    client = await stack.enter_async_context(Client(KubeConfig.load(home.kubeconfig), user_agent="bench"))
    watcher = pods.Watcher(client)
    await watcher.start()
    stack.push_async_callback(watcher.stop)
    return _Side(client, watcher, image)


def _compared(old_s: list[float], new_s: list[float]) -> dict[str, float]:
    old, new = statistics.median(old_s), statistics.median(new_s)
    return {"first release (s)": round(old, 3), "now (s)": round(new, 3), "ratio": round(new / old, 2)}


def _agent_bytes(home: Home) -> int:
    rows = control.call(home, {"op": "status"})["processes"]
    return pss_bytes(next(row["pid"] for row in rows if row["name"] == "node-1"))


def _shims_bytes(prefix: str) -> int:
    """A shim is the parent of its pod's program, whose host name is the pod's name."""
    shims = set()
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            is_sleep = (process / "comm").read_text() == "sleep\n"
            if is_sleep and (process / "root/etc/hostname").read_text().startswith(prefix):
                shims.add(int((process / "stat").read_text().split()[3]))
    assert len(shims) == pods.AT_ONCE, shims
    return sum(map(pss_bytes, shims))


async def _disk(side: _Side, home: Home) -> dict[str, float]:
    """All nodes pull all images at the same time."""
    base = [shell_image.programs(), layer(("base", os.urandom(BASE_BYTES)))]
    registry, before_bytes, started = Registry(), _used_bytes(home), []
    await registry.start()
    try:
        for number in range(IMAGES):
            image = registry.push(f"app:{number}", Image([*base, layer((f"app-{number}", b""))], pack=bytes))
            for node in range(1, NODES + 1):
                name = f"app-{number}-{node}"
                await side.client.create(PODS, pods.sleeping_pod(name, image, f"node-{node}"))
                started.append(side.watcher.running(name))
        await asyncio.wait_for(asyncio.gather(*started), pods.TIMEOUT_S)
    finally:
        await registry.stop()
    used_bytes = _used_bytes(home) - before_bytes
    return {"base (MiB)": BASE_BYTES / MIB, "with all pods' own files (MiB)": round(used_bytes / MIB, 1)}


def _used_bytes(home: Home) -> int:
    """`du` complains of files that vanish meanwhile, and counts the rest."""
    command = ["du", "--summarize", "--total", "--block-size=1", str(store.directory()), str(home.nodes)]
    return int(subprocess.run(command, capture_output=True, text=True, check=False).stdout.split()[-2])
