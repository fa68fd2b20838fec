"""`balsa save` replaces an earlier state of the same cluster, and keeps any other saved file."""

from __future__ import annotations

from pathlib import Path

from tests.cluster.simulated.cluster import SMALL
from tests.store.in_memory import MemoryStore

FIXTURE = Path(__file__).with_name("format-1.balsa")


def test_the_file_of_another_cluster_or_of_a_later_state_is_kept(sim, monkeypatch) -> None:
    store, file, previous = MemoryStore(monkeypatch), Path("shop.balsa"), Path("shop.previous.balsa")
    sim.up(f"{SMALL} --nodes 0")
    monkeypatch.setattr("cluster.state.pod_rights.call", lambda work: work())
    for content in (FIXTURE.read_bytes()[:-1], FIXTURE.read_bytes()):
        file.write_bytes(content)
        assert "and is now shop.previous.balsa" in sim.balsa("save shop.balsa")
        assert previous.read_bytes() == content
    store.put({"/outside": ""})
    assert "previous" not in sim.balsa("save shop.balsa")
    latest = file.read_bytes()
    MemoryStore(monkeypatch)  # the cluster was deleted, and made again
    sim.balsa("save shop.balsa")
    assert previous.read_bytes() == latest
