"""The setting `failover` decides whether a leader's closed connections start an election."""

import pytest

from balsa_store.raft.config import Failover
from tests.store.raft.simulated import SimulatedCluster


def started(failover, seed=1):
    cluster = SimulatedCluster("ABC", seed, failover=failover)
    cluster.run(5, until=lambda: cluster.leader)
    cluster.settle()
    return cluster


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize(
    ("failover", "least_s", "most_s"),
    [(Failover.QUICK, 0, 0.3), (Failover.TIMEOUT, 0.8, 4), (Failover.ETCD, 0.8, 4)],
)
def test_only_the_quick_failover_notices_a_closed_connection(failover, least_s, most_s, seed):
    cluster = started(failover, seed)
    written = cluster.leader.propose(b"x")
    cluster.run(1, until=lambda: written.done)
    cluster.kill(cluster.leader.name)
    killed_at = cluster.now
    survivor = next(iter(cluster.members.values()))
    waiting = survivor.propose(b"y")
    cluster.run(10, until=lambda: waiting.done)
    assert waiting.succeeded
    assert least_s <= cluster.now - killed_at <= most_s


def test_requests_that_a_closed_connection_has_lost_are_sent_again():
    cluster = started(Failover.ETCD)
    leader = cluster.leader
    follower = next(member for member in cluster.members.values() if member is not leader)
    outcomes = follower.propose(b"x"), follower.read()
    follower.turn()
    cluster.queues[follower.name, leader.name].clear()
    follower.replica.on_disconnected(leader.id)
    follower.turn()
    follower.replica.on_connected(leader.id)
    cluster.run(0.5)
    assert [outcome.succeeded for outcome in outcomes] == [True, True]
    assert cluster.leader is leader
