"""Leases while members of an earlier release apply the same log as today's, and after the last is upgraded."""

import pytest

from balsa_store.backup import recovery
from balsa_store.client import StoreError
from balsa_store.data_version import LEASE_TIME_VERSION
from tests.compatibility.release import is_known, unpack
from tests.store.conftest import BalsaCluster, tls, wait_ready  # noqa: F401 - a fixture
from tests.support.waiting import eventually

WITHOUT_CONDITIONS = "4d36fd46"
WITHOUT_LEASE_TIME = "e36878bf"
SHORT, LONG = 7, -8  # lease IDs

pytestmark = pytest.mark.skipif(
    not is_known(WITHOUT_CONDITIONS), reason=f"the git history here does not reach {WITHOUT_CONDITIONS}"
)


@pytest.mark.parametrize(
    ("release", "stamp"),
    [(WITHOUT_CONDITIONS, (0, 0)), (WITHOUT_LEASE_TIME, (1, 0))],
    ids=["0.6.0", "0.8.0"],
)
async def test_leases_expire_alike_on_members_of_both_versions(tmp_path, tls, release, stamp):  # noqa: F811
    (old := tmp_path / "source").mkdir()
    unpack(release, old)
    cluster = BalsaCluster(tmp_path, tls, 3)
    first, second, third = cluster.members

    async def restart(member, source):
        """Stop the member for long enough to need the leader's snapshot."""
        await member.terminate()
        for _ in range(60):
            await client.put(b"filler", b"")
        member.source = source
        await member.start()
        async with cluster.client(member.url) as alone:
            await wait_ready(alone, member.process)

    async def expire_a_lease(leader):
        """Let this member lead, grant the same ID as before, and compare the members after its expiry."""

        async def has_expired():
            return not (await client.range(b"short")).kvs

        await cluster.hand_over(leader)
        async with cluster.client(leader.url) as alone:
            await alone.lease_grant(2, id=SHORT)
            await alone.lease_keep_alive(SHORT)
            await alone.compact((await alone.put(b"short", b"", lease=SHORT)).revision)
            await eventually(has_expired)
            with pytest.raises(StoreError, match="lease not found"):
                await alone.lease_keep_alive(SHORT)
        assert len({await client.hash_kv(url) for url in cluster.urls}) == 1

    try:
        for member in cluster.members:
            member.source = old
            member.flags = ["--snapshot-count=20"]
            await member.start()
        async with cluster.client(named_writes=True, request_timeout_s=30) as client:
            await wait_ready(client)
            await client.lease_grant(600, id=LONG)
            await client.put(b"long", b"", lease=LONG)
            await restart(first, None)
            await expire_a_lease(first)
            await expire_a_lease(second)
            await restart(second, None)
            await restart(first, old)
            await expire_a_lease(second)
            await restart(first, None)
            await restart(third, None)
            await expire_a_lease(third)
            await restart(third, None)
            await expire_a_lease(third)
            assert (await client.range(b"long")).kvs
        for member in cluster.members:
            await member.terminate()
    finally:
        for member in cluster.members:
            await member.kill()
    machines = [recovery.load(tmp_path / member.name)[0] for member in cluster.members]
    assert {machine.version for machine in machines} == {LEASE_TIME_VERSION}
    assert {machine.leases.stamp(LONG) for machine in machines} == {stamp}
    # The number depends on whether the last member had met both others when it granted its first lease.
    assert len({machine.leases.last_serial for machine in machines}) == 1
    assert all(machine.leases.recorded_remaining_s(machine.leases.find(LONG)) for machine in machines)
