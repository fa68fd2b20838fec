"""How many compacted changes a member frees in one step, while it serves clients."""

import asyncio

import pytest

from store.api.service import RELEASE_STEP, pause_release


@pytest.mark.parametrize(
    ("pause_s", "limit"),
    [
        pytest.param(0.001, 100, id="an idle member takes short steps"),
        pytest.param(0.005, 200, id="a longer pause is made up for"),
        pytest.param(1.0, RELEASE_STEP, id="no step is longer than the limit"),
    ],
)
async def test_a_step_grows_with_the_pause_before_it(virtual_time, pause_s, limit):
    began_s = asyncio.get_running_loop().time()
    assert await pause_release(pause_s) == limit
    assert asyncio.get_running_loop().time() - began_s >= pause_s
