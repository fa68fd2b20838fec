"""Renewals share commands, and one in the log covers those that follow at once. No lease expires early."""

import pytest

from balsa_store.auth import messages as auth
from balsa_store.data_version import SESSIONS_VERSION
from balsa_store.errors import NoLeader, ServerStopped, TimedOut
from balsa_store.mvcc.errors import RequestError
from balsa_store.raft.interface import OutcomeUnknown, ReadTimeout, Stopped
from balsa_store.service.limits import Limits
from balsa_store.service.service import StoreService
from balsa_store.state import log_commands as c
from balsa_store.state.lease_keeper import LeaseKeeper
from balsa_store.state.machine import StoreMachine
from tests.store.api.doubles import InstantEngine

TTL_S = 10
ENABLE_AUTH = (
    auth.UserAdd("root", b""),
    auth.RoleAdd("root"),
    auth.UserGrantRole("root", "root"),
    auth.Enable(),
)


class Leader:
    def __init__(self):
        self.now = self.wall = 0.0
        self.keeper = LeaseKeeper(lambda: self.now, lambda: self.wall)
        self.machine = StoreMachine(self.keeper)
        self.engine = InstantEngine(self.machine)
        self.service = StoreService(self.engine, self.machine, self.keeper)
        self.keeper.on_leadership(self.machine.leases, leading=True)
        self.apply(c.LeaseGrant(1, TTL_S), c.LeaseGrant(2, 2 * TTL_S))

    def apply(self, *commands):
        self.machine.apply(0, [c.encode(command) for command in commands])

    def before(self, method, action):
        """Run an action at the start of the engine's next call of this method."""
        original = getattr(self.engine, method)

        def call(*arguments):
            setattr(self.engine, method, original)
            action()
            return original(*arguments)

        setattr(self.engine, method, call)

    async def renew(self, *ids):
        results = await self.service.renew_together(list(ids))
        return results and [result.ttl_s for result in results]


@pytest.fixture
def leader():
    made = Leader()
    made.apply(c.EnableConditions())
    return made


async def test_several_leases_take_one_command(leader):
    assert await leader.renew(2, 99, 1) == [2 * TTL_S, 0, TTL_S]
    assert leader.engine.index == 1
    assert leader.service.counters.leases_renewed == 2


async def test_only_a_repeated_renewal_needs_no_command(leader):
    await leader.renew(1)
    assert await leader.renew(1) == [TTL_S]
    assert leader.engine.index == 1
    assert leader.service.counters.leases_renewed == 2
    await leader.renew(1, 2)
    assert leader.engine.index == 2


@pytest.mark.parametrize("later_s", [0.1, 0.199, 0.2, 0.26, 5])
@pytest.mark.parametrize("has_new_leader", [False, True])
async def test_a_lease_has_its_full_time_after_every_renewal(leader, later_s, has_new_leader):
    await leader.renew(1)
    if has_new_leader:
        leader.keeper.on_leadership(leader.machine.leases, leading=True)
    leader.now = later_s
    await leader.renew(1)
    leader.now += TTL_S
    assert leader.keeper.due(leader.machine.leases) == []
    leader.now += 0.26
    assert {command.id for command in leader.keeper.due(leader.machine.leases)} == {1}


async def test_a_renewal_from_before_a_suspension_of_the_machine_covers_no_other(leader):
    await leader.renew(1)
    leader.wall = 0.2
    await leader.renew(1)
    assert leader.engine.index == 2


async def test_a_slow_renewal_covers_no_other(leader):
    leader.before("propose", lambda: setattr(leader, "now", 1))
    await leader.renew(1)
    await leader.renew(1)
    assert leader.engine.index == 2


async def test_a_renewal_that_has_waited_for_the_quorum_is_logged(leader):
    await leader.renew(1)
    leader.before("read_index", lambda: setattr(leader, "now", 1))
    await leader.renew(1)
    assert leader.engine.index == 2


async def test_a_failed_renewal_covers_no_other(leader):
    leader.engine.failure = OutcomeUnknown()
    for _ in range(2):
        with pytest.raises(RequestError):
            await leader.renew(1)


async def test_a_leader_without_a_quorum_cannot_repeat_a_renewal(leader):
    await leader.renew(1)
    leader.engine.read_failure = ReadTimeout()
    with pytest.raises(RequestError):
        await leader.renew(1)


@pytest.mark.parametrize(
    ("failure", "keeps_leader", "expected"),
    [(ReadTimeout, False, NoLeader), (ReadTimeout, True, TimedOut), (Stopped, False, ServerStopped)],
)
async def test_time_to_live_reports_a_lost_leader(leader, failure, keeps_leader, expected):
    leader.engine.read_failure = failure()
    leader.before("read_index", lambda: setattr(leader.engine, "has_leader", keeps_leader))
    with pytest.raises(expected):
        await leader.service.lease_time_to_live(1, keys=False)


async def test_a_repeated_renewal_sees_a_revocation_that_the_member_had_missed(leader):
    await leader.renew(1)
    leader.before("read_index", lambda: leader.apply(c.LeaseRevoke(1)))
    assert await leader.renew(1) == [0]


@pytest.mark.parametrize(("method", "id"), [("read_index", 1), ("propose", 2)])
async def test_each_lease_has_to_be_authorized_once_authentication_turns_out_to_be_on(leader, method, id):
    await leader.renew(1)
    leader.before(method, lambda: leader.apply(*ENABLE_AUTH))
    assert await leader.renew(id) is None
    assert await leader.renew(2) is None
    assert leader.machine.leases.find(2).renewals == 0


async def test_a_command_beyond_the_limit_of_a_request_is_left_to_single_renewals(leader):
    leader.service.limits = Limits(request_bytes=100)
    assert await leader.renew(*range(200)) is None


async def test_nothing_is_proposed_that_an_older_member_cannot_read():
    leader = Leader()
    leader.engine.version = SESSIONS_VERSION
    assert await leader.renew(1) is None
    assert leader.engine.index == 0


def test_there_is_no_grace_period_while_every_renewal_is_logged():
    leader = Leader()
    leader.now = TTL_S + 0.1
    assert leader.keeper.due(leader.machine.leases) == [c.LeaseExpire(1, 0)]
