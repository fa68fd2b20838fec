"""The stored data of version 5 opens. The recorded file holds what its first release wrote, and never changes."""

import json
from pathlib import Path

import pytest

from balsa_store.mvcc.messages import PutRequest
from balsa_store.state import log_commands as c
from balsa_store.state.lease_keeper import LeaseKeeper
from balsa_store.state.machine import StoreMachine

RECORDED = Path(__file__).with_name("recorded") / "version-5.json"
COMMANDS = [
    c.LeaseGrant(1, 600),  # it has no serial number, since it precedes the switch
    c.EnableVersion(5),
    c.LeaseGrant(2, 60),
    c.LeaseGrant(3, 60),
    PutRequest(b"k", b"v", 3),
    c.RecordLeaseTime(1, 1500, [(1, (0, 0), 598_500), (2, (1, 0), 59_000), (3, (2, 0), 59_000)]),
    c.RenewLeases([2]),
    c.AskLeaseTime(),
    c.RecordLeaseTime(2, 300_000, []),
    c.RecordLeaseTime(2, 300_000, []),  # void
    c.ExpireLeases([(2, (1, 0)), (3, (2, 0))]),  # void for the renewed lease
]


def recorded(source):
    return [*map(bytes.fromhex, json.loads(RECORDED.read_text())[source])]


def test_the_recorded_commands_keep_their_meaning():
    assert [*map(c.decode, recorded("log"))] == COMMANDS


@pytest.mark.parametrize("source", ["log", "snapshot"])
def test_the_recorded_data_opens(source):
    machine = StoreMachine(LeaseKeeper(lambda: 0.0))
    if source == "log":
        machine.apply(1, recorded(source))
    else:
        machine.restore(recorded(source))
    leases = machine.leases
    assert machine.version == 5
    assert leases.keeps_time
    assert leases.time_records == 2
    assert {lease.id: leases.recorded_remaining_s(lease) for lease in leases} == {1: 298.5, 2: None}
    assert {lease.id: lease.remaining_s for lease in leases} == {1: 299, 2: 0}
    assert machine.store.revision == 3
