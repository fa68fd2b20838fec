"""What an outage does to a lease, on whole members. Time is virtual."""

import asyncio

import pytest

from balsa_store.auth import messages as auth
from balsa_store.mvcc.messages import PutRequest
from balsa_store.state import log_commands as c
from balsa_store.state.lease_keeper import QUIET_INTERVAL_S, RECONNECT_S
from tests.store.members import running_cluster
from tests.support.waiting import eventually

pytestmark = pytest.mark.usefixtures("in_process")
OBSTACLES = {
    "authentication": [auth.UserAdd("root", b""), auth.UserGrantRole("root", "root"), auth.Enable()],
    "NOSPACE": [c.SetAlarm(1, "NOSPACE", active=True)],
}


@pytest.mark.parametrize("is_renewed_last", [False, True])
async def test_a_lease_gets_back_the_time_in_which_the_leader_was_silent(tmp_path, tls, is_renewed_last):
    """The followers believe in a frozen leader for a whole election timeout, but nobody can renew meanwhile."""
    async with running_cluster(tmp_path, tls, size=3) as cluster:
        for member in cluster.members:
            await member.terminate()
            member.flags = ["--election-timeout=10000", "--heartbeat-interval=1000"]
            await member.start()
        await asyncio.sleep(30)
        frozen = await cluster.leader()
        others = await cluster.followers()
        async with cluster.client(*(member.url for member in others)) as client:
            await client.lease_grant(60, id=1)
            await asyncio.sleep(20.5)
            if is_renewed_last:
                await client.lease_keep_alive(1)
            before_s = (await client.lease_time_to_live(1)).ttl_s
            frozen.engine._turns.end()
            await asyncio.sleep(9)
            await eventually(lambda: any(member.engine.status().role == "leader" for member in others))
            added_s = (await client.lease_time_to_live(1)).ttl_s - before_s
        if is_renewed_last:
            assert added_s in (-1, 0)
        else:
            assert RECONNECT_S - 1 <= added_s <= RECONNECT_S + QUIET_INTERVAL_S


@pytest.mark.parametrize("obstacle", OBSTACLES)
async def test_members_agree_after_a_snapshot_and_a_restart_of_all(tmp_path, tls, obstacle):
    async with running_cluster(tmp_path, tls, size=3, flags=["--snapshot-count=5"]) as cluster:
        leader = await cluster.leader()
        lagging, _ = await cluster.followers()

        async def propose(*commands):
            for command in commands:
                await leader.engine.propose(c.encode(command))

        await lagging.kill()
        await propose(c.LeaseGrant(1, 100), c.LeaseGrant(2, 100), PutRequest(key=b"k", lease=1))
        await propose(*OBSTACLES[obstacle])
        await asyncio.sleep(40)
        await lagging.start()
        await asyncio.sleep(10)
        for member in cluster.members:
            await member.kill()
        await asyncio.sleep(1000)
        for member in cluster.members:
            await member.start()
        await cluster.leader()
        await asyncio.sleep(50)
        machines = [member.engine._machine for member in cluster.members]
        assert [machine.leases.ids() for machine in machines] == [[1, 2]] * 3
        assert all(machine.auth.enabled or machine.alarms for machine in machines)
        await asyncio.sleep(RECONNECT_S + QUIET_INTERVAL_S + 0.5)
        assert [machine.leases.ids() for machine in machines] == [[]] * 3
        assert len({(machine.store.revision, machine.leases.time_ms) for machine in machines}) == 1
