"""Members of earlier releases beside today's, replaced one at a time while clients write."""

import asyncio

import pytest

from balsa_store.client import Compare, Op
from tests.compatibility.release import LAST, THIRD, is_known, unpack
from tests.store.conftest import BalsaCluster, BalsaMember, tls, wait_ready  # noqa: F401 - a fixture
from tests.support.ports import free_port
from tests.support.waiting import eventually, stretched

VERSION_2 = THIRD
FENCE = b"fence"

pytestmark = pytest.mark.skipif(
    not is_known(VERSION_2), reason=f"the git history here does not reach {VERSION_2}"
)


async def test_a_rolling_upgrade_fails_no_write_and_then_keeps_old_members_out(tmp_path, tls):  # noqa: F811
    (old := tmp_path / "source").mkdir()
    unpack(VERSION_2, old)
    cluster = BalsaCluster(tmp_path, tls, 3)
    written = [0]
    is_done = False

    async def write():
        while not is_done:
            guard = Compare.mod_revision(b"k", "=", written[-1])
            response = await client.txn([guard], [Op.put(b"k", b"%d" % len(written))])
            assert response.succeeded
            written.append(response.revision)

    async def restart(member, source):
        await member.terminate()
        member.source = source
        await member.start()
        async with cluster.client(member.url) as alone:
            await wait_ready(alone, member.process)
        enough = len(written) + 60
        await eventually(lambda: len(written) > enough or writer.done())

    try:
        for member in cluster.members:
            member.source = old
            member.flags = ["--snapshot-count=20"]
            await member.start()
        async with cluster.client(named_writes=True, fence_key=FENCE, request_timeout_s=30) as client:
            await wait_ready(client)
            await client.put(FENCE, b"")
            writer = asyncio.create_task(write())
            first, second, third = cluster.members
            for member, source in ((first, None), (second, None), (first, old), (first, None)):
                await restart(member, source)
                assert not client._transport.session.is_open
            await restart(third, None)
            await eventually(lambda: client._transport.session.is_open)
            await restart(first, None)
            is_done = True
            await writer
            assert (await client.range(b"k")).kvs[0].version == len(written) - 1
            assert len({await client.hash_kv(url, written[-1]) for url in cluster.urls}) == 1

            peer_url = f"https://127.0.0.1:{free_port()}"
            added = await client.member_add([peer_url], is_learner=True)
            late = BalsaMember(tmp_path, tls, "m4", free_port(), f"{cluster.initial_cluster},m4={peer_url}")
            late.source = old
            late.flags = ["--initial-cluster-state=existing"]
            cluster.members.append(late)
            await late.start()
            await eventually(lambda: "of the protocol; this is version 2" in late.log.read_text())
            assert added in await client.members()  # it has not started, and counts for nothing

            await third.terminate()
            third.source = old
            await third.start()
            assert await asyncio.wait_for(third.process.wait(), stretched(60)) != 0
            await client.put(b"k", b"the others go on")
    finally:
        for member in cluster.members:
            await member.kill()


@pytest.mark.skipif(not is_known(LAST), reason=f"the git history here does not reach {LAST}")
async def test_members_of_the_last_release_are_upgraded_under_load_and_never_suspected(tmp_path, tls):  # noqa: F811
    (old := tmp_path / "source").mkdir()
    unpack(LAST, old)
    cluster = BalsaCluster(tmp_path, tls, 3)
    counts = dict.fromkeys((b"a", b"b", b"c", b"d"), 0)
    is_done = False

    async def write(key):
        while not is_done:
            revision = (await client.put(key, bytes(600), lease=lease.id)).revision
            counts[key] += 1
            assert (await client.range(key)).kvs[0].version == counts[key]
            if key == b"a" and counts[key] % 50 == 0:
                await client.compact(revision)

    async def more_writes():
        enough = sum(counts.values()) + 300
        await eventually(lambda: sum(counts.values()) > enough or writers.done())

    async def restart(member, source):
        await member.terminate()
        await more_writes()
        member.source = source
        member.flags = ["--snapshot-count=20", *([] if source else ["--corrupt-check-time=100ms"])]
        await member.start()
        async with cluster.client(member.url) as alone:
            await wait_ready(alone, member.process)
        await more_writes()

    async def compares(member):
        """Make the member lead, and wait for a comparison in which all others give their hash."""
        began = len(member.log.read_text())
        await cluster.hand_over(member)

        def has_compared():
            lines = member.log.read_text()[began:].splitlines()
            return any("compared hashes" in line and ":none" not in line for line in lines)

        await eventually(has_compared)

    try:
        for member in cluster.members:
            member.source = old
            member.flags = ["--snapshot-count=20"]
            await member.start()
        async with cluster.client(named_writes=True, request_timeout_s=30) as client:
            await wait_ready(client)
            lease = await client.lease_grant(600)
            writers = asyncio.gather(*map(write, counts))
            first, second, third = cluster.members
            await restart(first, None)
            await compares(first)
            await restart(second, None)
            await compares(second)
            await restart(third, None)
            await compares(third)
            is_done = True
            await writers
            assert len({await client.hash_kv(url) for url in cluster.urls}) == 1
            assert not [member.name for member in cluster.members if "differ" in member.log.read_text()]
    finally:
        for member in cluster.members:
            await member.kill()
