"""What the user does to the cluster. A request that a fault makes fail is not repeated."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from contextlib import suppress

from certs.kubeconfig import KubeConfig
from control_plane.api import meta
from control_plane.api.errors import StatusError
from control_plane.api.meta import Object
from control_plane.client import gvr
from control_plane.client.client import Client
from control_plane.client.errors import ClientError
from control_plane.client.gvr import GVR
from tests.sim.cluster import workloads
from tests.sim.cluster.history import History
from tests.sim.cluster.journal import Journal
from tests.sim.cluster.plan import Step
from tests.sim.cluster.programs import NODES, PKI
from tests.sim.cluster.workloads import DOOMED, GUARDED, named

FAILURES = (StatusError, ClientError)
_MOST_WORKLOADS = 5  # their pods fit on the nodes, and those with devices get one
_DRAIN_ROUNDS = 3
_CROWD, _CROWD_PODS = "crowd", 27  # the nodes have room for 24


class User:
    def __init__(self, history: History, journal: Journal) -> None:
        self.client = Client(KubeConfig.load(PKI / "admin.kubeconfig"), "user")
        self._history, self._journal = history, journal
        self._used: list[Callable] = []

    async def furnish(self) -> None:
        for kind, obj in workloads.furniture(NODES):
            await self.client.create(kind, obj)

    async def act(self, step: Step, rng: random.Random) -> None:
        try:
            await getattr(self, "_" + step.kind.replace("-", "_"))(step.number, rng)
        except FAILURES as error:
            self._journal.note(f"step {step.number} fails: {error}")

    async def uncordon(self) -> None:
        """Make all nodes schedulable, also if an earlier request to cordon one has arrived late."""
        for node in self._history.list(gvr.NODES):
            if node["spec"].get("unschedulable"):
                with suppress(*FAILURES):
                    await self.client.patch(gvr.NODES, meta.name_of(node), {"spec": {"unschedulable": None}})

    async def crowd(self) -> None:
        """Create more pods than fit. They come in another order than a list has, so two schedulers choose
        differently among them."""

        async def create(number: int) -> None:
            pod = workloads.template(_CROWD)
            pod["metadata"]["name"] = f"{_CROWD}-{number:02}"
            with suppress(*FAILURES):
                await self.client.create(gvr.PODS, pod, "default")

        await asyncio.gather(*map(create, reversed(range(_CROWD_PODS))))

    async def remove_crowd(self) -> None:
        """Delete the pods of `crowd`, those without a node first."""
        for pod in sorted(self._history.list(gvr.PODS), key=lambda each: "nodeName" in each["spec"]):
            if meta.name_of(pod).startswith(_CROWD) and not meta.is_deleting(pod):
                with suppress(*FAILURES):
                    await self.client.delete(gvr.PODS, meta.name_of(pod), "default")

    async def _create(self, number: int, rng: random.Random) -> None:
        if len(self._used) < _MOST_WORKLOADS:
            make = rng.choice([each for each in workloads.MAKERS if each not in self._used])
            self._used.append(make)
            await self.client.create(*make(f"{make.__name__.replace('_', '-')}-{number}", rng))

    async def _scale(self, _number: int, rng: random.Random) -> None:
        change = {"spec": {"replicas": rng.randint(0, workloads.MAX_REPLICAS)}}
        for kind, obj in self._pick(rng, gvr.DEPLOYMENTS, gvr.STATEFUL_SETS):
            await self.client.patch(kind, meta.name_of(obj), change, meta.namespace_of(obj))

    async def _roll_out(self, number: int, rng: random.Random) -> None:
        change = {"spec": {"template": {"spec": {"containers": [{"name": "c", "image": f"i:{number}"}]}}}}
        for kind, obj in self._pick(rng, gvr.DEPLOYMENTS, gvr.STATEFUL_SETS, gvr.DAEMON_SETS):
            await self.client.patch(kind, meta.name_of(obj), change, meta.namespace_of(obj), "strategic")

    async def _delete(self, _number: int, rng: random.Random) -> None:
        await self._delete_one(
            rng, gvr.DEPLOYMENTS, gvr.STATEFUL_SETS, gvr.DAEMON_SETS, gvr.JOBS, gvr.SECRETS
        )

    async def _delete_pod(self, _number: int, rng: random.Random) -> None:
        await self._delete_one(rng, gvr.PODS)

    async def _delete_claim(self, _number: int, rng: random.Random) -> None:
        """Delete a claim while it is in use, and later its pod, which lets it go."""
        for kind, claim in self._pick(rng, gvr.PERSISTENT_VOLUME_CLAIMS):
            await self.client.delete(kind, meta.name_of(claim), "default")
            await asyncio.sleep(2)
            await self.client.delete(gvr.PODS, meta.name_of(claim).removeprefix("data-"), "default")

    async def release_claims(self) -> None:
        """Delete the pods that keep deleted claims, since a fault may have kept the user from that.

        A pod that a StatefulSet has scaled away owns its claim. Deleted in the foreground, each waits for the
        other, as in Kubernetes' `podUsesPVCForDeletion`, until the pod is deleted again in the background.
        """
        for claim in filter(meta.is_deleting, self._history.list(gvr.PERSISTENT_VOLUME_CLAIMS)):
            pod = self._history.get(gvr.PODS, meta.name_of(claim).removeprefix("data-"), "default")
            if pod is not None and (not meta.is_deleting(pod) or _is_blocked_by(claim, pod)):
                with suppress(*FAILURES):
                    name, uid = meta.name_of(pod), meta.uid_of(pod)
                    await self.client.delete(gvr.PODS, name, "default", uid, propagation="Background")

    async def _delete_namespace(self, _number: int, _rng: random.Random) -> None:
        await self.client.delete(gvr.NAMESPACES, DOOMED)

    async def _own(self, number: int, _rng: random.Random) -> None:
        """Create owners and at once their dependents, which the garbage collector may see first."""
        for kind, other in ((gvr.SECRETS, gvr.CONFIGMAPS), (gvr.CONFIGMAPS, gvr.SECRETS)):
            owner = await self.client.create(kind, named(f"owner-{number}", "default"))
            dependent = named(f"dependent-{number}", "default")
            dependent["metadata"]["ownerReferences"] = [meta.controller_reference(owner)]
            await self.client.create(other, dependent)

    async def _drain(self, _number: int, rng: random.Random) -> None:
        node = rng.choice(NODES)
        await self.client.patch(gvr.NODES, node, {"spec": {"unschedulable": True}})
        for _ in range(_DRAIN_ROUNDS):
            there = [each for each in self._history.list(gvr.PODS) if each["spec"].get("nodeName") == node]
            await self._evict_all([each for each in there if not meta.name_of(each).startswith("daemon-set")])
            await asyncio.sleep(1)
        await self.client.patch(gvr.NODES, node, {"spec": {"unschedulable": None}})

    async def _evict(self, _number: int, _rng: random.Random) -> None:
        await self._evict_all([each for each in self._history.list(gvr.PODS) if _is_guarded(each)])

    async def _evict_all(self, pods: list[Object]) -> None:
        async def evict(name: str, namespace: str) -> None:
            eviction = named(name, namespace, apiVersion="policy/v1", kind="Eviction")
            with suppress(*FAILURES):
                await self.client.create(gvr.PODS, eviction, namespace, "eviction", name)

        staying = (each for each in pods if not meta.is_deleting(each))
        await asyncio.gather(*(evict(meta.name_of(each), meta.namespace_of(each)) for each in staying))

    async def _delete_one(self, rng: random.Random, *kinds: GVR) -> None:
        propagation = rng.choice(("Foreground", "Background"))
        for kind, obj in self._pick(rng, *kinds):
            await self.client.delete(kind, meta.name_of(obj), meta.namespace_of(obj), propagation=propagation)

    def _pick(self, rng: random.Random, *kinds: GVR) -> list[tuple[GVR, Object]]:
        """Draw one of the user's objects, or none if there is none."""
        found = [(kind, each) for kind in kinds for each in self._history.list(kind) if _is_fair_game(each)]
        return rng.sample(found, min(1, len(found)))


def _is_blocked_by(claim: Object, pod: Object) -> bool:
    owners = [each["uid"] for each in claim["metadata"].get("ownerReferences", ())]
    return meta.uid_of(pod) in owners and "foregroundDeletion" in pod["metadata"].get("finalizers", ())


def _is_fair_game(obj: Object) -> bool:
    return not _is_guarded(obj) and not meta.name_of(obj).startswith("dependent-")


def _is_guarded(obj: Object) -> bool:
    return meta.name_of(obj).startswith(GUARDED)
