"""The stored data of version 4 opens. The recorded file holds what its first release wrote, and never changes."""

import json
from pathlib import Path

import pytest

from balsa_store.mvcc.messages import CompactionRequest, PutRequest
from balsa_store.state import log_commands as c
from balsa_store.state.lease_keeper import LeaseKeeper
from balsa_store.state.machine import StoreMachine

RECORDED = Path(__file__).with_name("recorded") / "version-4.json"
COMMANDS = [
    c.LeaseGrant(1, 600),  # it has no serial number, since it precedes the switch
    c.EnableConditions(),
    c.LeaseGrant(-2, 900),
    c.LeaseRenew(-2),
    c.LeaseGrant(3, 60),
    c.ExpireIfUnchanged(3, (2, 0)),
    c.LeaseGrant(3, 60),
    c.ExpireIfUnchanged(3, (2, 0)),  # void
    c.LeaseGrant(4, 60),
    c.LeaseRevoke(4),
    PutRequest(b"k", b"v", 3),
    c.CheckpointIfUnchanged([(1, (0, 0), 300), (-2, (1, 0), 500)]),  # void for the renewed lease
    CompactionRequest(2),
    c.NoSpaceUnlessCompacted(7, 0),  # void
    c.NoSpaceUnlessCompacted(8, 2),
]


def recorded(source):
    return [*map(bytes.fromhex, json.loads(RECORDED.read_text())[source])]


def test_the_recorded_commands_keep_their_meaning():
    assert [*map(c.decode, recorded("log"))] == COMMANDS
    assert [*map(c.decode, recorded("renewals"))] == [c.RenewLeases([1, -2])]


@pytest.mark.parametrize("source", ["log", "snapshot"])
def test_the_recorded_data_opens(source):
    machine = StoreMachine(LeaseKeeper(lambda: 0.0))
    if source == "log":
        machine.apply(1, recorded(source))
    else:
        machine.restore(recorded(source))
    leases = machine.leases
    assert machine.version == 4
    assert leases.has_agreed_stamps
    assert {id: leases.stamp(id) for id in leases.ids()} == {1: (0, 0), -2: (1, 1), 3: (3, 0)}
    assert leases.last_serial == 4
    assert {lease.id: lease.remaining_s for lease in leases} == {1: 300, -2: 0, 3: 0}
    assert leases.keys_of(3) == {b"k"}
    assert machine.alarms == {(8, "NOSPACE")}
