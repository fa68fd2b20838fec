import pytest

from tests.cluster.simulated.cluster import SMALL
from tests.store.members import in_process
from tests.store.tls_files import tls
from tests.tools.bench.servers import Servers

__all__ = ["in_process", "tls"]


@pytest.fixture
def servers(sim, monkeypatch):
    return Servers(sim, monkeypatch)


@pytest.fixture
def own(sim, servers):
    sim.up(f"{SMALL} --nodes 1")
    return servers
