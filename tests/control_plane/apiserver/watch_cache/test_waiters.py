"""A crowd of watchers is woken less often than things change, and misses no change for it."""

from __future__ import annotations

import asyncio
from itertools import count

import pytest

from control_plane.apiserver.watch_cache import waiters

CHANGES = 20


@pytest.mark.parametrize("watchers", [waiters.CROWD - 1, waiters.CROWD], ids=["few", "a crowd"])
async def test_everybody_sees_the_first_change_and_the_last(watchers, monkeypatch):
    monkeypatch.setattr(waiters, "thread_time", count().__next__)  # serving them takes a second
    waiting, change = waiters.Waiters(), 0

    async def watch():
        seen = []
        while change < CHANGES:
            await waiting.wait(600)
            seen.append(change)
        return seen

    tasks = [asyncio.create_task(watch()) for _ in range(watchers)]
    while change < CHANGES:
        await asyncio.sleep(0)
        change += 1
        waiting.wake()
    for seen in await asyncio.gather(*tasks):
        assert (seen[0], seen[-1]) == (1, CHANGES)
        assert (len(seen) == CHANGES) is (watchers < waiters.CROWD)
