"""A few seeds of the simulation. `test_many_seeds` has more, and `make sim` as many as there is time for."""

import pytest

from tests.sim.store.scenarios import SCENARIOS
from tests.sim.store.seeds import assert_holds
from tests.support.tiers import later_cases_slow

SEEDS = 10
CLIENT_SEEDS = 3
ONCE_FAILED = (307, 1181)  # a livelock of elections; removed members that know nobody who stays


@pytest.mark.parametrize("seed", [*later_cases_slow(range(SEEDS), 3), *ONCE_FAILED])
def test_seed(seed: int) -> None:
    assert_holds(seed)


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(CLIENT_SEEDS))
def test_seed_with_the_api_servers_client(seed: int) -> None:
    assert_holds(seed, "client")


@pytest.mark.parametrize("scenario", ["repair", "restore"])
@pytest.mark.parametrize("seed", later_cases_slow(range(SEEDS), 1))
def test_seed_of_a_recovery(seed: int, scenario: str) -> None:
    assert_holds(seed, scenario)


@pytest.mark.parametrize("seed", later_cases_slow(range(SEEDS), 1))
def test_seed_of_a_large_store(seed: int) -> None:
    assert_holds(seed, "large")


def test_seed_that_removes_the_leader_of_two() -> None:
    assert not SCENARIOS["hop"](9245).run().violation


@pytest.mark.integration
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_a_seed_replays_exactly(scenario: str) -> None:
    traces: list[list[str]] = [[], []]
    reports = [SCENARIOS[scenario](5, trace.append).run() for trace in traces]
    assert traces[0] == traces[1]
    assert reports[0] == reports[1]
