"""All members agree on a lease's remaining time, and a restart does not give the time again. Time is virtual."""

import asyncio

import pytest

from balsa_store.backup import new_members, recovery
from balsa_store.data_version import CONDITIONS_VERSION
from balsa_store.raft.membership import Membership
from balsa_store.service.service import StoreService
from balsa_store.state import log_commands as c
from balsa_store.state.lease_keeper import QUIET_INTERVAL_S, RECONNECT_S, LeaseKeeper
from balsa_store.state.machine import StoreMachine
from tests.store.api.doubles import InstantEngine
from tests.support.virtual_time import now

pytestmark = pytest.mark.usefixtures("virtual_time")
TTL_S = 100


class Member(InstantEngine):
    """A member that starts from a snapshot, or by replaying the log that all members share."""

    def __init__(self, store, snapshot=None):
        offset_s = 1000 * len(store.members)
        self.keeper = LeaseKeeper(lambda: now() + offset_s)
        store.members.append(self)
        self.machine = StoreMachine(self.keeper)
        super().__init__(self.machine)
        if snapshot is None:
            self.machine.apply(0, store.log)
        else:
            self.machine.restore(snapshot)
        self.store = store
        self.service = StoreService(self, self.machine, self.keeper)
        self.task = asyncio.create_task(self.keeper.run(self, lambda: self.machine.leases))

    async def propose(self, command, timeout_s=5.0):
        await asyncio.sleep(self.store.commit_s)
        self.store.log.append(command)
        return {member: member.machine.apply(0, [command])[0] for member in self.store.members}[self]

    def lead(self, leading=True):
        self.keeper.on_leadership(self.machine.leases, leading)

    async def remaining_s(self):
        return (await self.service.lease_time_to_live(1, keys=False)).ttl_s


class Store:
    def __init__(self):
        self.log = []
        self.members = []
        self.commit_s = 0.001


@pytest.fixture
async def leader(virtual_time):
    store = Store()
    member = Member(store)
    member.lead()
    await asyncio.sleep(0.5)
    await member.propose(c.encode(c.LeaseGrant(1, TTL_S)))
    yield member
    for member in store.members:
        member.task.cancel()


def restarted(member, source):
    return Member(member.store, list(member.machine.snapshot().chunks()) if source == "snapshot" else None)


@pytest.mark.parametrize("source", ["log", "snapshot"])
@pytest.mark.parametrize("is_renewed", [False, True])
async def test_a_restarted_follower_reports_the_leaders_figure_at_once(leader, source, is_renewed):
    await asyncio.sleep(39.7)
    if is_renewed:
        await leader.propose(c.encode(c.LeaseRenew(1)))
    await asyncio.sleep(1.6)
    follower = restarted(leader, source)
    assert await follower.remaining_s() == await leader.remaining_s() == (98 if is_renewed else 58)


async def test_a_replayed_record_of_a_short_time_does_not_pass_for_a_recent_one(leader):
    await asyncio.sleep(39.7)
    for _ in range(2):
        await leader.propose(c.encode(c.AskLeaseTime()))
        await asyncio.sleep(0.01)
    await asyncio.sleep(1.6)
    assert await restarted(leader, "log").remaining_s() == 58


async def test_a_follower_asks_for_nothing_while_there_are_no_leases(leader):
    await asyncio.sleep(10.2)
    await leader.propose(c.encode(c.LeaseRevoke(1)))
    assert await restarted(leader, "log").remaining_s() == -1
    assert c.encode(c.AskLeaseTime()) not in leader.store.log


async def test_a_follower_asks_for_nothing_beside_a_member_that_could_not_read_the_question():
    follower = Member(Store())
    follower.version = CONDITIONS_VERSION
    await follower.propose(grant := c.encode(c.LeaseGrant(1, TTL_S)))
    await asyncio.sleep(0.5)
    assert await follower.remaining_s() == TTL_S - 1
    assert follower.store.log == [grant]
    follower.task.cancel()


async def test_a_follower_that_keeps_up_asks_for_nothing(leader):
    follower = restarted(leader, "log")
    await asyncio.sleep(10.2)
    assert await follower.remaining_s() == 89
    assert c.encode(c.AskLeaseTime()) not in leader.store.log


async def test_a_follower_answers_even_if_the_leader_records_nothing(leader):
    await asyncio.sleep(10.2)
    leader.task.cancel()
    assert await restarted(leader, "log").remaining_s() == 89


@pytest.mark.parametrize("source", ["log", "snapshot"])
async def test_a_restart_of_all_members_adds_only_the_outage(leader, source):
    await asyncio.sleep(40)
    leader.task.cancel()
    await asyncio.sleep(500)
    successor = restarted(leader, source)
    successor.has_leader = False
    await asyncio.sleep(7)
    successor.has_leader = True
    successor.lead()
    await asyncio.sleep(60)
    assert await successor.remaining_s() >= 0
    await asyncio.sleep(RECONNECT_S + QUIET_INTERVAL_S)
    assert await successor.remaining_s() == -1


async def test_the_followers_learn_what_a_new_leader_has_added(leader):
    await asyncio.sleep(40.2)
    successor = restarted(leader, "log")
    await asyncio.sleep(10)
    leader.lead(False)
    successor.lead()
    await asyncio.sleep(0.01)
    assert await leader.remaining_s() == await successor.remaining_s() >= 49 + RECONNECT_S


async def test_a_checkpoint_does_not_take_away_the_time_to_reconnect(leader):
    await leader.propose(c.encode(c.LeaseRevoke(1)))
    await leader.propose(c.encode(c.LeaseGrant(1, 302)))
    await asyncio.sleep(300)
    assert leader.machine.leases.find(1).remaining_s == 3
    leader.task.cancel()
    successor = restarted(leader, "log")
    successor.lead()
    assert await successor.remaining_s() >= 2 + RECONNECT_S


async def test_a_new_cluster_does_not_count_on_the_recorded_time(leader, tmp_path):
    """A reset keeps the data of one member, which may lack renewals that the lost majority has acknowledged."""
    await asyncio.sleep(TTL_S - 10)
    members = Membership.initial({"a": ["https://127.0.0.1:1"]}, "token")
    new_members.write(tmp_path / "a", leader.machine, members)
    successor = Member(Store(), list(recovery.read(tmp_path / "a").machine.snapshot().chunks()))
    successor.lead()
    assert await successor.remaining_s() == TTL_S
    successor.task.cancel()


async def test_slow_commits_do_not_slow_the_lease_time_down(leader):
    leader.store.commit_s = 0.5
    await asyncio.sleep(90.2)
    assert await restarted(leader, "log").remaining_s() in (9, 10)
