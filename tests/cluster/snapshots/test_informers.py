"""A restore waits for the reconciles that had planned with the objects from before it."""

from __future__ import annotations

import asyncio
from typing import Any, cast

from prometheus_client import generate_latest

from cluster.snapshots.informers import Informers, News
from control_plane.client.reconcile_metrics import reconciles


class OfThisProcess(Informers):
    asked = 0

    async def _metrics(self, port: int, name: str) -> str:
        self.asked += 1
        return generate_latest().decode()


async def test_it_waits_for_earlier_reconciles_and_not_for_later_ones() -> None:
    informers, earlier = OfThisProcess(cast(Any, None), cast(Any, None)), reconciles.begin()
    waiting = asyncio.create_task(informers._wait("controller-manager-1", 0, News()))
    while informers.asked < 4:
        assert not waiting.done()
        await asyncio.sleep(0)
    later, asked = reconciles.begin(), informers.asked
    reconciles.end(earlier)
    await waiting
    reconciles.end(later)
    assert informers.asked == asked + 1
