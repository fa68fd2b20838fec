"""The stored data of version 6 opens. The recorded file holds what its first release wrote, and never changes."""

import json
from pathlib import Path

import pytest

from balsa_store.mvcc.messages import CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest
from balsa_store.state import log_commands as c
from balsa_store.state.lease_keeper import LeaseKeeper
from balsa_store.state.machine import StoreMachine
from tests.store import scratch_files

space = scratch_files.space
RECORDED = Path(__file__).with_name("recorded") / "version-6.json"
# The snapshot has a base and a log, each with small and large values. Its last columns begin inside a block.
COMMANDS = [
    c.EnableVersion(6),
    c.LeaseGrant(7, 600),
    *(
        PutRequest(b"k%02d" % (number % 30), b"%02d" % number * (50 if number % 9 else 1))
        for number in range(45)
    ),
    DeleteRangeRequest(b"k03", b"k05"),
    PutRequest(b"leased", bytes(64), 7),
    CompactionRequest(25),
]


@pytest.mark.parametrize("has_files", [False, True])
def test_the_recorded_snapshot_opens(space, has_files):
    expected = StoreMachine(LeaseKeeper(lambda: 0.0))
    expected.apply(1, [*map(c.encode, COMMANDS)])
    machine = StoreMachine(LeaseKeeper(lambda: 0.0), scratch=space if has_files else None)
    machine.restore(map(bytes.fromhex, json.loads(RECORDED.read_text())["snapshot"]))
    assert machine.version == 6
    assert bool(space.files) == has_files
    assert machine.leases.keys_of(7) == {b"leased"}
    for revision in range(25, 49):
        request = RangeRequest(b"\0", b"\0", revision=revision)
        assert machine.store.range(request) == expected.store.range(request)
        assert machine.store.hash_at(revision) == expected.store.hash_at(revision)
