"""Finding the store's elections in the logs of its members."""

from balsa_launcher.home import Home
from balsa_tools.chaos.results import elections
from balsa_tools.chaos.results.elections import Election

LOGS = {
    "store-1.log.1": "1970-01-01T00:00:05.000Z INFO store.raft leader term=1 leader=store-1",
    "store-1.log": "1970-01-01T00:00:14.000Z INFO store.raft leader term=2 leader=store-2\n"
    "1970-01-01T00:00:30.000Z INFO store.raft leader term=3 leader=store-1",
    "store-2.log": '{"ts":"1970-01-01T00:00:12.500Z","level":"info","logger":"store.raft","msg":"leader",'
    '"term":2,"leader":"store-2"}',
    "store-3.log": "1970-01-01T00:00:11.000Z INFO store.raft leader term=1 leader=store-1\n"
    "1970-01-01T00:00:12.000Z INFO store.raft leader term=2 leader=none",
}


def test_each_term_counts_when_its_leader_was_first_known(tmp_path):
    (home := Home(tmp_path)).logs.mkdir()
    for name, text in LOGS.items():
        (home.logs / name).write_text(text)
    assert elections.during(home, 10, 10) == [Election(2.5, 2, "store-2")]


def test_a_term_counts_again_in_a_cluster_that_was_reset(tmp_path):
    (home := Home(tmp_path)).logs.mkdir()
    (home.logs / "store-1.log").write_text(
        "1970-01-01T00:00:01.000Z INFO store.raft leader term=1 leader=store-1 cluster=a\n"
        "1970-01-01T00:00:02.000Z INFO store.raft leader term=2 leader=store-2 cluster=a\n"
        "1970-01-01T00:00:03.000Z INFO store.raft leader term=1 leader=store-3 cluster=b\n"
    )
    assert elections.before(home, 10) == Election(-7, 1, "store-3")
