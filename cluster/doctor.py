"""`balsa doctor`: what this machine allows, found out by trying, and what follows where it allows less."""

from __future__ import annotations

import errno
import json
import os
import shutil
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from cluster.finding import Finding
from cluster.home import Home
from cluster.kubectl_check import kubectl
from cluster.network import HOW
from control_plane.cloud.local.load_balancers import STEP, refusal
from node import subordinate_ids
from node.images import engines
from node.images.store import Store, directory
from node.network import fabric
from node.offline import is_offline
from node.proxy import nftables
from node.runtime.process import limits
from node.runtime.process.isolation import Isolation
from node.runtime.process.shim.probe import probe

LOOPBACK = "127.0.0.1"
FIRST_PORT_SETTING = "net.ipv4.ip_unprivileged_port_start"
FIRST_PORT = Path("/proc/sys/net/ipv4/ip_unprivileged_port_start")
LOW_DISK_FRACTION = 0.01  # where the nodes of a cluster begin to evict (EVICTION_HARD in components/node.py)


def run(_: Namespace) -> int:
    for finding in examine(Home.find()):
        print(*finding.lines(), sep="\n")
    return 0


def examine(home: Home) -> list[Finding]:
    return [
        _network(),
        *_services(),
        _ports(),
        _isolation(),
        *_users(),
        _limits(home),
        kubectl(),
        _images(),
        _disk(home),
    ]


def _network() -> Finding:
    allowed = fabric.capabilities()
    if allowed.netns:
        why = fabric.without_way_out(allowed)
        closed = (f"pods reach nothing outside the cluster: {why}",) if why else ()
        return Finding("network", f"pods use {HOW[allowed.mode]}", closed)
    return Finding(
        "network",
        f"pods use {HOW[allowed.mode]}",
        (
            *allowed.reasons,
            "servers in pods must listen on the address in $POD_IP; ports below 1024 are not available",
            "pods reach what this machine reaches, its loopback interface included; --egress has no effect",
            "names of services do not resolve in pods; they have variables such as $WEB_SERVICE_HOST",
        ),
    )


def _services() -> Iterator[Finding]:
    """Who can lead connections to services."""
    allowed = fabric.capabilities()
    if not allowed.netns:
        return
    why = fabric.problem_inside(allowed, nftables.try_kernel)
    if not why:
        yield Finding("services", "the kernel can lead connections to services: --proxy-mode nftables works")
        return
    consequence = "nodes copy these connections (--proxy-mode userspace); servers do not see who connects"
    yield Finding("services", "the kernel cannot lead connections to services", (why, consequence))


def _ports() -> Finding:
    """Those that a load balancer has on this machine."""
    if refusal(LOOPBACK, 1, "TCP") != errno.EACCES:
        return Finding("ports", "load balancers can have every port")
    first = int(FIRST_PORT.read_text())
    return Finding(
        "ports",
        f"load balancers can have the ports from {first} on",
        (
            f"a lower port is served {STEP:,} further up, such as port 80 at port {80 + STEP}",
            f"to change that: sudo sysctl {FIRST_PORT_SETTING}=0",
        ),
    )


def _isolation() -> Finding:
    found = Isolation(**_in_child())
    if found.isolated:
        return Finding("isolation", str(found))
    return Finding(
        "isolation",
        "pods are not isolated: they can read and change the files of this machine",
        (found.reason,),
    )


def _users() -> Iterator[Finding]:
    """Who can exist in containers; as root, everybody."""
    if os.geteuid() == 0 or not fabric.capabilities().netns:
        return
    problem = subordinate_ids.run_inside(lambda: None)
    if not problem:
        count = subordinate_ids.find().count
        yield Finding("users", f"programs in pods can change to {count} other users")
        return
    consequence = "an image whose program changes its user, as nginx and redis do, fails"
    remedy = subordinate_ids.find().remedy
    advice = (f"to change that: {remedy}",) if remedy else ()
    yield Finding("users", "all programs in pods run as one user", (problem, consequence, *advice))


def _in_child() -> dict[str, Any]:
    """The probe changes the process that runs it."""
    reader, writer = os.pipe()
    directory = Path(os.environ.get("TMPDIR", "/tmp"))  # noqa: S108 a mount point in the child's own namespace
    pid = os.fork()
    if pid == 0:
        try:
            os.write(writer, json.dumps(probe(str(directory))).encode())
        finally:
            os._exit(0)
    os.close(writer)
    with os.fdopen(reader, "rb") as file:
        answer = file.read()
    os.waitpid(pid, 0)
    found: dict[str, Any] = json.loads(answer or b'{"isolated": false, "reason": "the probe ended"}')
    return found


def _limits(home: Home) -> Finding:
    limiter = limits.detect(home.nodes)
    if limiter.version:
        does = "limits of memory and CPU are enforced"
        return Finding("limits", f"{limiter.explanation}: {does}")
    return Finding(
        "limits",
        limiter.explanation,
        (
            "a container that reaches its memory limit is not killed; its allocations fail",
            (
                "limits of CPU are not enforced; a changed memory limit applies after a restart of the "
                "container"
            ),
        ),
    )


def _images() -> Finding:
    """Where they come from, and where they are kept."""
    store = Store(directory())
    count = len(store.held())
    how = f"{count} image{'' if count == 1 else 's'} in {store.root}"
    if is_offline():
        asked = "BALSA_OFFLINE is set, so that only registries on this machine are asked"
        return Finding("images", how, (asked, "containers of other images run this machine's programs"))
    found = [str(each.path) for each in engines.of_machine() if each.path.exists()]
    return Finding("images", f"{how}; others come from {' and '.join([*found, 'registries'])}")


def _disk(home: Home) -> Finding:
    place = next(each for each in (home.root, *home.root.parents) if each.exists())
    usage = shutil.disk_usage(place)
    how = f"{usage.free / 2**30:.1f} GiB of {usage.total / 2**30:.1f} GiB are free at {place}"
    if usage.free < usage.total * LOW_DISK_FRACTION:
        return Finding("disk", how, ("nodes evict pods when less than 1% is free",))
    return Finding("disk", how)
