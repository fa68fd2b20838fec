"""When a turn begins: at once for a lone input, a little later while a burst arrives."""

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from store.raft.turns import GATHER_ROUNDS, Turns


@pytest.mark.parametrize(
    ("arrivals", "taken"),
    [
        pytest.param([1, 1, 1], 1, id="a lone input does not wait"),
        pytest.param([2, 3, 0, 4], 5, id="a burst is taken whole"),
        pytest.param([2] * 20, 2 * (GATHER_ROUNDS + 1), id="a flood cannot put the turn off"),
    ],
)
async def test_inputs_of_the_first_turn(arrivals, taken):
    arrived, steps = 0, []
    replica = Mock(step=lambda: steps.append(arrived), must_sync=False, has_more=False, wake_at=60.0)
    turns = Turns(replica, SimpleNamespace(), lambda: 0.0, lambda: None, pytest.fail)
    for count in arrivals:
        for _ in range(count):
            arrived += 1
            turns.wake()
        await asyncio.sleep(0)
    turns.end()
    assert steps[0] == taken
