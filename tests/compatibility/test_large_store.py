"""A large store writes snapshots that the last release reads, until all of its members are upgraded."""

import asyncio
import os

import pytest

from balsa_base.program.scratch import LARGE_STATE_BYTES
from balsa_store.backup import recovery
from balsa_store.client import Op
from balsa_store.data_version import COLUMN_SNAPSHOTS
from balsa_store.mvcc.cold import SMALL_VALUE_BYTES
from balsa_store.mvcc.sizes import MEMORY_OVERHEAD_BYTES
from balsa_store.raft.config import Limits
from tests.compatibility.release import is_known, unpack
from tests.store.conftest import BalsaCluster, tls, wait_ready  # noqa: F401 - a fixture
from tests.support.waiting import eventually, stretched

WITHOUT_COLUMNS = "0c35aba11"
PADDING = bytes(2**20)

pytestmark = pytest.mark.skipif(
    not is_known(WITHOUT_COLUMNS), reason=f"the git history here does not reach {WITHOUT_COLUMNS}"
)


async def test_snapshots_pass_between_both_releases_and_then_change_to_columns(tmp_path, tls):  # noqa: F811
    (old := tmp_path / "source").mkdir()
    unpack(WITHOUT_COLUMNS, old)
    cluster = BalsaCluster(tmp_path, tls, 3)
    first, second, third = cluster.members

    def installs(member):
        return member.log.read_text().count("installed a snapshot")

    async def restart(member, source, leader):
        """Stop the member for long enough to need the leader's snapshot."""
        await cluster.hand_over(leader)
        await member.terminate()
        kept_bytes = Limits().snapshot_wal_bytes // 2  # The leader keeps this much log for its followers.
        for _ in range(kept_bytes // len(PADDING) + 2):
            await client.txn([], [], [Op.put(b"never", PADDING)])
        snapshots = leader.log.read_text().count("took a snapshot")
        while leader.log.read_text().count("took a snapshot") < snapshots + 2:
            await client.put(b"filler", b"")
        before = installs(member)
        await start(member, source)
        assert installs(member) > before

    async def start(member, source):
        member.source = source
        await member.start()
        async with cluster.client(member.url) as alone:
            await wait_ready(alone, member.process)
        assert len({await client.hash_kv(url) for url in cluster.urls}) == 1

    try:
        for member in cluster.members:
            member.source = old
            member.flags = ["--snapshot-count=20"]
            await member.start()
        async with cluster.client(request_timeout_s=30) as client:
            await wait_ready(client)
            for batch in range(LARGE_STATE_BYTES // (MEMORY_OVERHEAD_BYTES + SMALL_VALUE_BYTES) // 100):
                keys = [b"%d/%d" % (number, batch) for number in range(100)]
                await client.txn([], [Op.put(key, os.urandom(SMALL_VALUE_BYTES)) for key in keys])
            await restart(first, None, leader=third)
            await restart(second, None, leader=first)
            await restart(third, old, leader=first)
            await restart(third, None, leader=first)
            await eventually(lambda: "snapshots in columns" in first.log.read_text())
            await eventually(lambda: "took a snapshot" in first.log.read_text().partition("in columns")[2])
            await restart(second, None, leader=first)

            await second.terminate()
            second.source = old
            await second.start()
            assert await asyncio.wait_for(second.process.wait(), stretched(60)) != 0
            await start(second, None)
        for member in cluster.members:
            await member.terminate()
    finally:
        for member in cluster.members:
            await member.kill()
    assert all(recovery.load(tmp_path / member.name)[0].has(COLUMN_SNAPSHOTS) for member in cluster.members)
