"""Nothing leaves a member before its log is synced, and nothing touches it meanwhile. Time is virtual."""

import asyncio
from types import SimpleNamespace

import pytest

from balsa_store.raft.config import Failover
from balsa_store.raft.interface import Stopped
from balsa_store.raft.turns import Turns
from tests.support.virtual_time import now

pytestmark = pytest.mark.usefixtures("virtual_time")


class Member:
    """A replica that notes its phases. Its syncs take `sync_s`, for which those in a thread leave the loop free."""

    def __init__(self, monkeypatch, failover=Failover.QUICK):
        self.phases = []
        self.failures = []
        self.timeout_s = 1.0
        self.must_sync = True
        self.applies_ahead = False
        self.has_more = False
        self.wake_at = now() + 1000
        self.sync_s = 0.0
        self.error = None
        self._disk_s = 0.0
        self.core = SimpleNamespace(is_leader=False)
        config = SimpleNamespace(failover=failover, heartbeat_interval_s=0.125, election_timeout_s=1.0)
        self.turns = Turns(self, config, now, lambda: None, self._fail)
        monkeypatch.setattr("balsa_store.raft.turns.time", SimpleNamespace(monotonic=lambda: self._disk_s))
        monkeypatch.setattr(asyncio.get_running_loop(), "run_in_executor", self._in_a_thread)

    def __getattr__(self, phase):
        return lambda: self.phases.append(phase)

    def apply_ahead(self):
        if self.applies_ahead:
            asyncio.get_running_loop().call_soon(self.phases.append, "answer")
        return self.applies_ahead

    def sync(self):
        self._disk_s += self.sync_s
        if self.error:
            raise self.error
        self.phases.append("sync")

    def set_election_timeout(self, timeout_s):
        self.timeout_s = timeout_s

    async def turn(self):
        self.phases.clear()
        self.turns.wake()
        await self.turns.next()
        return " ".join(self.phases)

    def _in_a_thread(self, _, work):
        async def later():
            await asyncio.sleep(self.sync_s)
            return work()

        return asyncio.ensure_future(later())

    def _fail(self, error):
        self.failures.append(error)
        self.turns.end()


@pytest.fixture
async def member(virtual_time, monkeypatch):
    made = Member(monkeypatch)
    yield made
    made.turns.end()


@pytest.fixture
async def syncing(member):
    """A member with a slow disk, in the middle of a sync."""
    member.sync_s = 0.1875
    await member.turn()
    member.phases.clear()
    member.turns.wake()
    await asyncio.sleep(0.05)
    return member


@pytest.mark.parametrize(
    ("must_sync", "applies_ahead", "phases"),
    [
        (False, False, "step complete"),
        (True, False, "step sync complete"),
        (True, True, "step answer sync complete"),
    ],
)
async def test_a_turn_is_completed_only_after_its_sync(member, must_sync, applies_ahead, phases):
    member.must_sync = must_sync
    member.applies_ahead = applies_ahead
    assert await member.turn() == phases


async def test_inputs_and_other_work_wait_for_a_sync_and_only_heartbeats_leave(syncing):
    syncing.must_sync = False
    for _ in range(2):
        syncing.turns.wake()
    await syncing.turns.between(lambda: syncing.phases.append("work"))
    await asyncio.sleep(1)
    assert " ".join(syncing.phases) == "step heartbeat sync complete work step complete"


async def test_a_stop_lets_the_turn_finish(syncing):
    await syncing.turns.stop()
    assert syncing.phases[-2:] == ["sync", "complete"]


async def test_a_member_that_has_ended_completes_nothing_and_still_waits_for_its_sync(syncing):
    syncing.turns.end()
    await syncing.turns.stop()
    syncing.turns.wake()
    assert " ".join(syncing.phases) == "step heartbeat sync"


async def test_after_the_end_there_is_no_turn_and_no_moment_between_two(member):
    await member.turn()
    given_up = asyncio.create_task(member.turns.next())
    await asyncio.sleep(0)
    given_up.cancel()
    await member.turns.stop()
    member.turns.wake()
    with pytest.raises(Stopped):
        await member.turns.between(member.work)
    await asyncio.sleep(2000)
    assert " ".join(member.phases) == "step sync complete"


@pytest.mark.parametrize("sync_s", [0, 0.5], ids=["in the loop", "in a thread"])
async def test_a_failed_sync_is_the_last_thing_that_happens(member, sync_s):
    member.sync_s = sync_s
    await member.turn()
    member.error = OSError("no disk")
    assert "complete" not in await member.turn()
    assert member.failures == [member.error]


async def test_a_sync_that_fails_after_the_end_is_no_second_failure(syncing):
    syncing.error = OSError("no disk")
    syncing.turns.end()
    await syncing.turns.stop()
    assert syncing.failures == []


@pytest.mark.parametrize(("sync_s", "gives_way"), [(1.0, False), (1.25, True)])
async def test_a_disk_that_is_slower_than_the_timeout_costs_leadership_and_stretches_it(
    member, sync_s, gives_way
):
    member.sync_s = sync_s
    assert ("step_down" in await member.turn(), member.timeout_s) == (gives_way, 1.0)
    assert ((await member.turn()).count("heartbeat"), member.timeout_s) == (4, 4 * sync_s)


async def test_work_that_is_left_gets_another_turn_at_once(member):
    member.has_more = True
    await member.turn()
    member.has_more = False
    await asyncio.sleep(0.01)
    assert member.phases.count("step") == 2


@pytest.mark.parametrize("due_s", [0.5, 1.0, 1.1, 2.0])
async def test_a_turn_without_input_comes_when_the_last_one_said(member, due_s):
    for delay_s in (1.0, due_s):
        member.wake_at = now() + delay_s
        await member.turn()
    member.wake_at += 1000
    for wait_s, steps in ((due_s - 0.01, 1), (0.02, 2), (10, 2)):
        await asyncio.sleep(wait_s)
        assert member.phases.count("step") == steps


async def test_timers_that_ring_late_stretch_the_timeout(member):
    member.wake_at = now() - 0.5
    await member.turn()
    await asyncio.sleep(0.01)
    assert member.timeout_s > 2


async def test_a_member_has_one_timer_however_many_turns_it_takes(member):
    for due_s in (3, 2, 1, 5):
        member.wake_at = now() + due_s
        await member.turn()
    timers = [timer.when() for timer in asyncio.get_running_loop()._scheduled if not timer.cancelled()]
    assert timers == [pytest.approx(member.wake_at, abs=0.01)]


@pytest.mark.parametrize(("is_served", "phases"), [(True, ["reads"]), (False, ["reads", "step"])])
async def test_an_idle_member_serves_reads_at_once(member, is_served, phases):
    member.held_until, member.serve_reads = now() + 1, lambda: member.phases.append("reads") or is_served
    member.turns.wake_for_reads()
    assert member.phases == ["reads"]
    await asyncio.sleep(0.01)
    assert member.phases[:2] == phases


async def test_reads_join_the_turn_that_is_due(member):
    member.turns.wake()
    member.turns.wake_for_reads()
    assert not member.phases


async def test_reads_wait_for_a_sync(syncing):
    syncing.turns.wake_for_reads()
    assert "serve_reads" not in syncing.phases
    await asyncio.sleep(0.25)
    assert "step" in syncing.phases


@pytest.mark.parametrize(("held_s", "steps"), [(0.5, 2), (2000, 1)])
async def test_only_what_reads_hold_back_brings_the_next_turn_forward(member, held_s, steps):
    await member.turn()
    member.held_until, member.wake_at, member.serve_reads = now() + held_s, now() + 0.5, lambda: True
    member.turns.wake_for_reads()
    member.wake_at += 1000
    await asyncio.sleep(1)
    assert member.phases.count("step") == steps


@pytest.mark.parametrize(("first_s", "then_s"), [(0.125, 0.625), (1.0, 1.125)])
async def test_a_timer_that_is_near_is_kept(member, first_s, then_s):
    for due_s in (first_s, then_s):
        member.wake_at = now() + due_s
        await member.turn()
    timers = [timer.when() for timer in asyncio.get_running_loop()._scheduled if not timer.cancelled()]
    assert timers == [pytest.approx(now() + first_s, abs=0.01)]


async def test_with_the_failover_of_etcd_the_timeout_is_not_stretched(virtual_time, monkeypatch):
    member = Member(monkeypatch, Failover.ETCD)
    member.wake_at = now() - 0.5
    await member.turn()
    await asyncio.sleep(0.01)
    member.turns.end()
    assert member.timeout_s == 1


async def test_a_stretch_is_logged_when_it_begins_grows_notably_and_ends(member, caplog, monkeypatch):
    caplog.set_level("INFO")
    monkeypatch.setattr("balsa_store.raft.turns.LOGGED_STRETCH_SHARE", 0.25)
    for timeout_s in (1.125, 1.25, 2.0, 2.5, 1.125, 1.0):
        member.turns._stretch = SimpleNamespace(timeout_s=timeout_s)
        member.turns._apply_stretch()
    assert [record.pairs["timeout_s"] for record in caplog.records] == [1.125, 2.0, 1.125, 1.0]
