"""A cluster of only a store, with real processes, through the kit's fixtures."""

import json

from balsa_cluster.store import connect


def test_a_write_outlives_the_leader(balsa_store, balsa_store_cluster):
    balsa_store.put("a", "1")
    assert "for 60 s" in balsa_store_cluster.balsa("kill", "leader", "--for", "1m")
    with connect() as found:
        assert found.get("a").text == "1"
    balsa_store_cluster.balsa("resume", "leader")


def test_chaos_checks_the_history_of_a_store_that_was_emptied(balsa_store, balsa_store_cluster, tmp_path):
    assert balsa_store.list() == []
    flags = ("--rounds=1", "--rest=0s", "--fault=kill store leader for=500ms", f"--report={tmp_path}/r.html")
    outcome = json.loads(balsa_store_cluster.balsa("chaos", "--output=json", *flags))
    assert outcome["linearizable_operations"] > 0
    assert [(each["name"], each["tries"] > 0) for each in outcome["checks"]] == [("the store", True)]
