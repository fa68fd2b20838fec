"""Clients that compare what single servers answer with the history."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from contextlib import aclosing, suppress
from dataclasses import replace

from certs.kubeconfig import KubeConfig
from control_plane.api import meta
from control_plane.api.errors import StatusError, is_gone
from control_plane.client import gvr
from control_plane.client.client import Client
from control_plane.client.gvr import GVR
from control_plane.client.types import BOOKMARK
from store.client.errors import StoreError
from tests.sim.cluster import programs
from tests.sim.cluster.cluster import Cluster
from tests.sim.cluster.history import History
from tests.sim.cluster.programs import APISERVERS, PKI
from tests.sim.cluster.user import FAILURES
from tests.sim.cluster.workloads import named

_WATCH_S = 4.0
_CATCH_UP_S = 120.0


class Probes:
    def __init__(self, cluster: Cluster, history: History, compacted: Callable[[], int]) -> None:
        self._cluster, self._history, self._compacted = cluster, history, compacted
        self._violate = cluster.journal.violate
        config = KubeConfig.load(PKI / "admin.kubeconfig")
        self._shared = Client(config, "probe")
        self._clients = {
            name: Client(replace(config, server=programs.url_of(name)), "probe") for name in APISERVERS
        }

    async def write_and_read(self, number: int, rng: random.Random) -> None:
        """Write through one API server, and then read from each."""
        with suppress(*FAILURES):
            made = await rng.choice(self._running()).create(
                gvr.CONFIGMAPS, named(f"probe-{number}", "default")
            )
            kept = self._history.get(gvr.CONFIGMAPS, meta.name_of(made), "default") or {}
            if _version(kept) != _version(made):
                self._violate("no acknowledged write is lost", f"{meta.name_of(made)} is not in the store")
            await asyncio.gather(*(self._list(each, gvr.CONFIGMAPS) for each in self._running()))

    async def list_and_watch(self, _number: int, rng: random.Random) -> None:
        """List, and some time later watch from there, if possible at a server that has started meanwhile."""
        kind = rng.choice((gvr.PODS, gvr.PODS, gvr.CONFIGMAPS, gvr.REPLICA_SETS))
        revision = await self._list(rng.choice(self._running()), kind)
        if not revision:
            return
        before = dict(self._cluster.processes)
        await asyncio.sleep(rng.choice((0, 2, 8)))
        new = [each for each in APISERVERS[:2] if self._cluster.processes[each] is not before[each]]
        try:
            await self._watch(self._clients[new[0]] if new else self._shared, kind, revision)
        except StatusError as error:
            if not is_gone(error) or revision >= self._compacted():
                self._violate(
                    "a watch from a recent list begins", f"of {kind.resource} from {revision}: {error}"
                )

    def _running(self) -> list[Client]:
        return [client for name, client in self._clients.items() if self._cluster.is_running(name)] or [
            self._shared
        ]

    async def _list(self, client: Client, kind: GVR) -> int:
        """Check a consistent list, and return its revision, or 0 if the request fails."""
        changes = self._history.changes(kind)
        least = changes[-1].revision if changes else 0
        try:
            listed = await client.list(kind)
        except FAILURES:
            return 0
        revision = int(listed.resource_version)
        if revision < least:
            self._violate(
                "a list is not stale", f"{kind.resource} were at {least}, and were listed at {revision}"
            )
        truth = {meta.key_of(each.new or each.old): each.new for each in changes if each.revision <= revision}
        wanted = sorted(_version(each) for each in truth.values() if each)
        if (found := sorted(map(_version, listed.items))) != wanted:
            self._violate("a list is exact", f"{kind.resource} at {revision} are {wanted}, and not {found}")
        return revision

    async def _watch(self, client: Client, kind: GVR, revision: int) -> None:
        """Check each event of a watch, and that all changes up to some moment arrive. Raises StatusError."""
        seen = [revision]

        def next_after(last: int) -> int | None:
            return next((each.revision for each in self._history.changes(kind) if each.revision > last), None)

        async def follow() -> None:
            async with aclosing(client.watch(kind, resource_version=str(revision))) as events:
                async for event in events:
                    at, due = _version(event.object), next_after(seen[-1])
                    if (due is not None and due <= at) if event.type == BOOKMARK else at != due:
                        what = (
                            f"of {kind.resource} sent {event.type} {at} after {seen[-1]}, and {due} was due"
                        )
                        self._violate("a watch misses nothing", what)
                    seen.append(max(at, seen[-1]))

        following = asyncio.ensure_future(follow())
        await asyncio.wait([following], timeout=_WATCH_S)
        until, waited_s = self._history.revision, 0.0
        while not following.done() and (due := next_after(seen[-1])) and due <= until:
            if (waited_s := waited_s + 1) > _CATCH_UP_S:
                self._violate("a watch misses nothing", f"of {kind.resource} has not sent revision {due}")
            await asyncio.wait([following], timeout=1)
        if not following.cancel():
            following.result()


async def check_progress(members: list[str], length_s: float, violate: Callable[[str, str], None]) -> None:
    """Check that each member serves a read and a write before the slowness of the store's network ends."""

    async def ask(name: str) -> None:
        try:
            async with programs.store_client([name]) as client, asyncio.timeout(length_s):
                await client.range(b"progress")
                await client.put(b"progress", name.encode())
        except (StoreError, TimeoutError) as error:
            violate("requests end while a majority can talk", f"{name} did not serve a client: {error!r}")

    await asyncio.gather(*map(ask, members))


def _version(obj) -> int:
    return int(meta.resource_version_of(obj) or 0)
