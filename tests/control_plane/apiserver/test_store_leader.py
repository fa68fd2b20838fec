"""An API server moves to the store's leader at its start, and looks again only while the store is busy."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from balsa_base.program.ticks import IDLE_S
from balsa_control_plane.apiserver.store_leader import follow_leader

pytestmark = pytest.mark.usefixtures("virtual_time")


@pytest.mark.parametrize(
    ("revisions", "has_moved", "checks", "reopened"),
    [
        pytest.param(10, True, 1, 1, id="idle"),
        pytest.param(500, True, 2, 2, id="busy"),
        pytest.param(500, False, 2, 0, id="at the leader already"),
    ],
)
async def test_the_watch_moves_with_the_calls(revisions, has_moved, checks, reopened):
    client = SimpleNamespace(move_to_leader=AsyncMock(return_value=has_moved))
    feed = SimpleNamespace(synced=asyncio.Event(), revision=1, reopen=AsyncMock())
    following = asyncio.create_task(follow_leader(client, feed))
    await asyncio.sleep(2 * IDLE_S)
    assert not client.move_to_leader.called
    feed.synced.set()
    await asyncio.sleep(2 * IDLE_S)
    feed.revision += revisions
    await asyncio.sleep(2 * IDLE_S)
    following.cancel()
    assert (client.move_to_leader.call_count, feed.reopen.call_count) == (checks, reopened)
