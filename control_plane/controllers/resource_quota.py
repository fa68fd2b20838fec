"""resourcequota: counts what a namespace really uses, so that what is deleted can be used again.

Admission charges a quota before it lets an object through, and never gives back. This loop counts the objects and
corrects the status; of the kinds that it watches, it counts only the changes again (`quota_tally`). An object that
has been charged may not be visible yet: a quota is counted once it has been left alone for a moment, or, where
something is created all the time, now and then all the same (the swap on the quota's resourceVersion then still
fails against a newer charge).
"""

from __future__ import annotations

import asyncio
from functools import partial

from control_plane.api import meta
from control_plane.api.meta import Object
from control_plane.api.pod_resources import Resources
from control_plane.api.quota import ledger
from control_plane.api.quota.usage import DEVICE_CLASS_SUFFIX, LEGACY_COUNTS, RESOURCE_CLAIMS
from control_plane.client.gvr import PERSISTENT_VOLUME_CLAIMS, PODS, RESOURCE_QUOTAS, SERVICES
from control_plane.client.informer import EVENTS_PER_TURN, Informer
from control_plane.controllers.context import Context
from control_plane.controllers.controller import Controller, named
from control_plane.controllers.discovery import served_resources
from control_plane.controllers.quota_tally import Tally

SETTLE_S = 2.0
MAX_WAIT_S = 10.0
RESYNC_S = 60.0  # kinds without an informer are noticed only then

Kind = tuple[str, str]


class ResourceQuotaController(Controller):
    name = "resourcequota"
    account = "resourcequota-controller"
    is_paced = True

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.quotas = self.informer(RESOURCE_QUOTAS)
        watched = (PODS, SERVICES, PERSISTENT_VOLUME_CLAIMS)
        self.counted: dict[Kind, Informer] = {("", gvr.resource): self.informer(gvr) for gvr in watched}
        self._touched: dict[str, float] = {}
        self._waiting: dict[str, float] = {}
        self._tallies: dict[str, dict[Kind, Tally]] = {}  # by key, of the quotas that there are
        self.quotas.add_handler(
            on_add=self.enqueue, on_update=lambda old, new: self._touch(new), on_delete=self._forget
        )
        for kind, informer in self.counted.items():
            seen = partial(self._seen, kind)
            informer.add_handler(seen, seen, seen)
            informer.add_handler(on_update=self._changed, on_delete=self._released)

    def _touch(self, quota: Object) -> None:
        self._touched[meta.key_of(quota)] = self.context.now()
        self.enqueue(quota)

    def _forget(self, quota: Object) -> None:
        self._touched.pop(meta.key_of(quota), None)
        self._waiting.pop(meta.key_of(quota), None)
        self._tallies.pop(meta.key_of(quota), None)

    def _seen(self, kind: Kind, obj: Object, *_: Object) -> None:
        for quota in self.quotas.list(meta.namespace_of(obj)) if self._tallies else ():
            if tally := self._tallies.get(meta.key_of(quota), {}).get(kind):
                tally.changed.add(meta.name_of(obj))

    def _changed(self, old: Object, new: Object) -> None:
        """A pod that ends uses nothing any more."""
        if meta.nested(old, "status", "phase") != meta.nested(new, "status", "phase"):
            self._released(new)

    def _released(self, obj: Object) -> None:
        for quota in self.quotas.list(meta.namespace_of(obj)):
            self.enqueue(quota)

    async def reconcile(self, key: str) -> float | None:
        quota = named(self.quotas, key)
        if quota is None or meta.is_deleting(quota):
            return None
        now = self.context.now()
        since = self._waiting.setdefault(key, now)
        settled_s = now - self._touched.get(key, 0.0)
        if ledger.is_counted(quota) and settled_s < SETTLE_S and now - since < MAX_WAIT_S:
            return SETTLE_S - settled_s
        self._waiting.pop(key, None)
        counted = await self._count(quota, now)
        if ledger.used(counted) != ledger.used(quota) or ledger.hard(counted) != ledger.hard(quota):
            await self.client.update(RESOURCE_QUOTAS, counted, "status")
        return RESYNC_S

    async def _count(self, quota: Object, now: float) -> Object:
        namespace = meta.namespace_of(quota)
        names = meta.nested(quota, "spec", "hard", default=None) or {}
        kinds = [kind for kind in _kinds(names) if any(ledger.counts_in(name, *kind) for name in names)]
        tallies = self._tallies_of(quota, [kind for kind in kinds if kind in self.counted])
        listed = {kind: await self._objects(kind, namespace) for kind in kinds if kind not in tallies}
        counted = ledger.recount(quota, lambda *kind: listed[kind], list(listed), now)
        for kind, tally in tallies.items():
            counted = ledger.charge(counted, await self._total(tally, kind, now), enforce=False) or counted
        return counted

    def _tallies_of(self, quota: Object, kinds: list[Kind]) -> dict[Kind, Tally]:
        tallies = self._tallies.get(meta.key_of(quota))
        if not tallies or any(each.quota["spec"] != quota["spec"] for each in tallies.values()):
            there = {kind: self.counted[kind].list(meta.namespace_of(quota)) for kind in kinds}
            tallies = {kind: Tally(quota, kind, map(meta.name_of, there[kind])) for kind in kinds}
            self._tallies[meta.key_of(quota)] = tallies
        return tallies

    async def _total(self, tally: Tally, kind: Kind, now: float) -> Resources:
        for count, name in enumerate(sorted(tally.changed), 1):
            tally.count(name, self.counted[kind].get(meta.namespace_of(tally.quota), name), now)
            if count % EVENTS_PER_TURN == 0:
                await asyncio.sleep(0)
        return tally.total()

    async def _objects(self, kind: Kind, namespace: str) -> list[Object]:
        for served in await served_resources(self.client):
            if (served.gvr.group, served.gvr.resource) == kind:
                return list((await self.client.list(served.gvr, namespace)).items)
        return []  # a quota may name what is not served


def _kinds(names: dict[str, str]) -> list[Kind]:
    """What the quota's names can be about."""
    kinds = [("", resource) for resource in sorted(LEGACY_COUNTS)]
    for name in names:
        if name.startswith("count/"):
            resource, _, group = name.removeprefix("count/").partition(".")
            kinds.append((group, resource))
        elif name.endswith(DEVICE_CLASS_SUFFIX):
            kinds.append(RESOURCE_CLAIMS)
    return list(dict.fromkeys(kinds))
