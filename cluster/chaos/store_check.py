"""Records and verifies histories of the cluster's own store during a run. It takes one history after another, so
that a long run needs no more memory than a short one.

The keys lie outside those of Kubernetes and belong to a lease of the store: they go even if this process is killed.
An existing etcd gets no faults, and no such load.
"""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack, suppress

from cluster.chaos.history import History, Undecided, Violation
from cluster.chaos.load import Load
from cluster.chaos.outcome import Outcome
from cluster.chaos.planned import Plan
from cluster.client import ClusterClient
from store.client import StoreClient, StoreError

PREFIX = b"/balsa-chaos/"
PAUSE_S = 0.05
FULL_OPERATIONS = 20_000  # a history is verified after the round in which it has grown beyond this
SPARE_TTL_S = 60
REVOKE_TIMEOUT_S = 2.0


class StoreCheck:
    def __init__(self, ask: ClusterClient, plan: Plan, outcome: Outcome) -> None:
        self._cluster, self._plan, self._outcome = ask, plan, outcome
        self._members = list(ask.spec.store_endpoints())
        self._opened = AsyncExitStack()
        self._history: History | None = None
        self._lost = asyncio.Event()

    async def keep_recording(self) -> None:
        """Before a round, check the history if it is full, and begin a new one if none is being recorded. Raises
        StoreError.
        """
        if self._history is not None and self._history.length >= FULL_OPERATIONS:
            await self.verify()
        if self._history is None and self._plan.store_clients and not self._cluster.spec.etcd_servers:
            await self._start_recorded_load()

    async def verify(self) -> None:
        if self._history is None:
            return
        try:
            self._outcome.linearizable_operations += len(
                (await self._history.verify(self._members)).operations
            )
        except (Violation, Undecided) as error:
            if isinstance(error, Violation) and not self._lost.is_set():
                self._outcome.violations.append(f"The store has broken a promise: {error}")
            else:
                why = "the lease of its keys has run out" if self._lost.is_set() else error
                self._outcome.doubts.append(f"The store's history could not be checked: {why}.")
        await self.close()

    async def close(self) -> None:
        self._history = None
        await self._opened.aclose()

    async def _start_recorded_load(self) -> None:
        clients = [await self._client(turn) for turn in range(self._plan.store_clients)]
        ttl_s = SPARE_TTL_S + 3 * int(max((each.for_s[1] for each in self._plan.entries), default=0))
        lease = (await clients[0].lease_grant(ttl_s)).id
        self._opened.push_async_callback(_try_revoke_lease, clients[0], lease)
        keeper = clients[0].lease_keeper(lease, ttl_s)
        self._opened.push_async_callback(keeper.close)
        self._lost = keeper.lost
        load = Load(b"%s%x/" % (PREFIX, lease), lease, PAUSE_S, groups=1 + len(clients) // 5)
        self._history = History(
            clients, load, self._plan.seed, (await clients[0].range(load.prefix)).revision
        )
        self._opened.push_async_callback(self._history.close)

    async def _client(self, turn: int) -> StoreClient:
        """Open a store client. Each knows only one member, and so keeps asking one that is cut off, which is where
        stale answers would come from. Only the first client, which also renews the lease, knows all members.
        """
        members = [self._members[(turn - 1) % len(self._members)]] if turn else self._members
        return await self._opened.enter_async_context(StoreClient(members, self._cluster.store_context))


async def _try_revoke_lease(client: StoreClient, lease: int) -> None:
    with suppress(StoreError, TimeoutError):  # if this fails, the lease expires
        async with asyncio.timeout(REVOKE_TIMEOUT_S):
            await client.lease_revoke(lease)
