"""`balsa status` names a member of the store whose data was found wrong."""

from cluster import health


def test_the_corrupt_alarm_is_the_clusters_problem(sim, monkeypatch):
    sim.balsa("up --store-only")
    errors = ["memberID:2 alarm:CORRUPT "]
    statuses = {f"store-{id}": {"header": {"member_id": id}, "leader": "1", "errors": errors} for id in "123"}
    monkeypatch.setattr(health, "store_statuses", lambda *_: iter(statuses.items()))
    assert sim.balsa("status").count("the keys of store-2 differ from the majority's") == 1


def test_a_replaced_member_is_named_while_its_old_files_are_kept(sim):
    sim.balsa("up --store-only")
    (kept := sim.home.stores / "store-3" / "damaged-20260101T000000Z").mkdir(parents=True)
    assert "store-3 had damaged or differing data" in sim.balsa("status")
    kept.rmdir()
    assert "damaged" not in sim.balsa("status")
