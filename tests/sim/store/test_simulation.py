"""A few seeds of the simulation. `test_many_seeds` has more, and `make sim` as many as there is time for."""

from __future__ import annotations

import pytest

from tests.sim.store.seeds import assert_holds
from tests.sim.store.simulation import run_seed

SEEDS = 10
ONCE_FAILED = (307, 1181)  # a livelock of elections; removed members that know nobody who stays


@pytest.mark.parametrize("seed", [*range(SEEDS), *ONCE_FAILED])
def test_seed(seed: int) -> None:
    assert_holds(seed)


def test_a_seed_replays_exactly() -> None:
    traces: list[list[str]] = [[], []]
    reports = [run_seed(5, trace.append) for trace in traces]
    assert traces[0] == traces[1]
    assert reports[0] == reports[1]


ONCE_FAILED = (307, 1181)  # a livelock of elections; removed members that know nobody who stays
