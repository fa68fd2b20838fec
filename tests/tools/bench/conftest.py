import pytest

from tests.cluster.simulated.cluster import SMALL
from tests.tools.bench.servers import Servers


@pytest.fixture
def servers(sim, monkeypatch):
    return Servers(sim, monkeypatch)


@pytest.fixture
def own(sim, servers):
    sim.up(f"{SMALL} --nodes 1")
    return servers
