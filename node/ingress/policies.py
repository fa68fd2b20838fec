"""NetworkPolicies for what is forwarded: the server sees this machine instead of its client, so they are asked
here, with the client's own address. Without any policy, this costs one watch."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from control_plane.client.gvr import NAMESPACES, NETWORK_POLICIES, PODS
from control_plane.client.informer import Informer, InformerFactory
from node.ingress.outside import is_address
from node.network.addresses import HOST_ADDRESS
from node.proxy.rules import Backend
from store.component import logs

if TYPE_CHECKING:
    from node.network.policy.table import Table

DELAY_S = 0.02  # changes come in groups

Object = dict[str, Any]
log = logs.get("policy")


class Policies:
    def __init__(self, informers: InformerFactory, changed: Callable[[], None]) -> None:
        """`changed` is called when `admits` may answer otherwise."""
        self._informers = informers
        self._changed = changed
        self._policies: Informer = informers.informer(NETWORK_POLICIES, optional=True)
        self._pods: Informer | None = None
        self._namespaces: Informer | None = None
        self._tables: dict[int, Table] = {}  # by IP version
        self._renewing: asyncio.Task[None] | None = None
        self._again = False
        self._policies.add_handler(self._mark, lambda *_: self._mark(), self._mark)

    def admits(self, client: str, backend: Backend) -> bool:
        table = self._tables.get(6 if ":" in backend.address else 4)
        if table is None:
            return True
        server = backend.address if is_address(backend.address) else HOST_ADDRESS  # a name is outside
        return table.admits(client, server, "TCP", backend.port)

    async def wait_synced(self) -> None:
        """What is forbidden already is so from the first request on."""
        await self._policies.wait_synced()
        while self._renewing is not None:
            await self._renewing

    def _mark(self, *_: Object) -> None:
        self._again = True
        if self._renewing is None:
            self._renewing = asyncio.get_running_loop().create_task(self._renew())

    async def _renew(self) -> None:
        from node.network.policy.table import Pod, Table

        try:
            while self._again:
                pods, namespaces = await self._known()
                await asyncio.sleep(DELAY_S)
                self._again = False
                labels = {
                    each["metadata"]["name"]: each["metadata"].get("labels") or {}
                    for each in namespaces.list()
                }
                for version in (4, 6):
                    known = [pod for each in pods.list() if (pod := Pod.of(each, version=version))]
                    self._tables[version] = Table(self._policies.list(), known, labels, version=version)
                self._changed()
        except Exception:
            log.exception("cannot read network policies")
        finally:
            self._renewing = None

    async def _known(self) -> tuple[Informer, Informer]:
        if self._pods is None or self._namespaces is None:
            from node.network.policy.table import what_counts

            self._pods = self._informers.informer(PODS, transform=what_counts)
            self._namespaces = self._informers.informer(NAMESPACES)
            for each in (self._pods, self._namespaces):
                each.add_handler(self._mark, self._one_changed, self._mark)
        await self._pods.wait_synced()
        await self._namespaces.wait_synced()
        return self._pods, self._namespaces

    def _one_changed(self, old: Object, new: Object) -> None:
        if _essence(old) != _essence(new):
            self._mark()


def _essence(each: Object) -> Any:
    metadata = {**each["metadata"], "resourceVersion": ""}
    return {**each, "metadata": metadata} if "spec" in each else metadata.get("labels")
