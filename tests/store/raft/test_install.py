"""What a follower does with the pieces of a snapshot that come late, twice, out of order or damaged."""

from collections import deque

import pytest

from tests.store.raft.simulated import SimulatedCluster, ident


class Transfer:
    """C has missed ten entries, of which the leader A has a snapshot. The test carries its pieces."""

    def __init__(self):
        self.cluster = SimulatedCluster("ABC", snapshot_count=1000)
        self.leader, self.follower = self.cluster.elect("A"), self.cluster.members["C"]
        self.cluster.cut.add(("A", "C"))
        for number in range(10):
            self.leader.propose(b"%d" % number)
        self.cluster.run(0.3)
        self.leader.write_snapshot()
        path = self.leader.storage.snapshots.latest()
        self.data, self.meta = self.leader.disk.read(path), self.leader.storage.snapshots.read_meta(path)
        self.installer = self.follower.replica.installer

    def send(self, begin=0, end=None, installs=True, **changes):
        """Give the follower a piece, and return whether it has the leader's state afterwards."""
        piece = {
            "type": "snapshot_chunk",
            "term": self.leader.core.term,
            "offset": begin,
            "last": end is None,
        }
        piece |= {"index": self.meta.index, "index_term": self.meta.term, "data": self.data[begin:end]}
        self.follower.replica.on_message(ident("A"), piece | changes)
        (self.follower.turn if installs else self.follower.replica.step)()
        return self.follower.machine.commands == self.leader.machine.commands


@pytest.fixture
def transfer():
    return Transfer()


def test_pieces_count_once_and_in_their_order(transfer):
    pieces = [(10, 20), (0, 10), (20, None), (10, 20), (10, 20), (20, None)]
    assert [transfer.send(*each) for each in pieces] == [False] * 5 + [True]


def test_a_transfer_that_begins_again_replaces_the_first(transfer):
    transfer.send(0, 10, data=bytes(10))
    assert transfer.send()


def test_the_pieces_of_two_snapshots_are_not_mixed(transfer):
    transfer.send(0, 10, index=transfer.meta.index + 1)
    assert not transfer.send(10)
    assert transfer.follower.storage.snapshots.latest() is None


def test_a_deposed_leader_installs_nothing(transfer):
    assert not transfer.send(term=transfer.leader.core.term - 1)


@pytest.mark.parametrize("damage", ["a flipped byte", "another index"])
def test_a_damaged_snapshot_is_dropped_and_a_whole_one_taken(transfer, damage):
    flipped = transfer.data[:-20] + bytes([transfer.data[-20] ^ 1]) + transfer.data[-19:]
    changes = {"data": flipped} if damage == "a flipped byte" else {"index": transfer.meta.index + 1}
    assert not transfer.send(**changes)
    assert transfer.follower.storage.snapshots.latest() is None
    assert transfer.send()


def test_a_snapshot_that_the_log_overtakes_while_it_loads_forgets_nothing(transfer):
    transfer.send(installs=False)
    transfer.send(0, 10, installs=False)  # ignored, since one is being loaded
    received, transfer.installer.received = transfer.installer.received, None
    transfer.leader.propose(b"later")
    transfer.cluster.heal()
    transfer.cluster.run(0.5)

    transfer.installer.received = received
    received[0].finish()
    deque(transfer.installer.load(), maxlen=0)
    assert transfer.installer.install() is None
    assert transfer.follower.machine.commands[-1] == b"later"
