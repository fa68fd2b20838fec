"""`/statusz`, by whose uptime `balsa up` knows a restarted API server from the others."""

import asyncio

import pytest

from tests.control_plane.apiserver.local import Local

pytestmark = pytest.mark.costly


@pytest.mark.parametrize("step_s", [600, -600])
def test_a_step_of_the_wall_clock_does_not_change_the_uptime(tmp_path, step_s):
    async def step():
        asyncio.get_running_loop().wall_offset_s += step_s

    with Local(tmp_path) as api:
        api.wait(5)
        api.run(step())
        assert "Up: 0 hr 00 min 05 sec" in api.request("GET", "/statusz").raw.decode()
