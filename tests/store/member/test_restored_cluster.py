"""A cluster that was restored with the flags of the old one, when members of the old one come back."""

import asyncio
import shutil
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from balsa_base.program.exits import EXIT_FORGOTTEN
from balsa_store.cli import snapshot_command
from balsa_store.raft.interface import Role
from tests.store.members import Cluster, Member, ready, running_cluster
from tests.support.waiting import eventually

pytestmark = pytest.mark.usefixtures("in_process")

OBSERVED_S = 5  # of virtual time, in which the members dial each other dozens of times


@pytest.fixture
async def stopped(tmp_path, tls) -> AsyncIterator[Cluster]:
    """Three stopped members, and a backup of the first."""
    async with running_cluster(tmp_path, tls, 3) as cluster:
        async with cluster.client() as client:
            await client.put(b"key", b"old")
        for member in cluster.members:
            await member.engine.read_index()
        for member in cluster.members:
            await member.kill()
        assert snapshot_command.main(["save", f"{tmp_path}/backup", f"--data-dir={tmp_path}/m1"]) == 0
        yield cluster


def restore(cluster: Cluster, *members: Member) -> None:
    for member in members:
        shutil.rmtree(member.data_dir)
        flags = [
            f"--name={member.name}",
            f"--data-dir={member.data_dir}",
            f"--initial-cluster={cluster.initial_cluster}",
        ]
        assert snapshot_command.main(["restore", str(member.data_dir.parent / "backup"), *flags]) == 0


@asynccontextmanager
async def old_data_aside(member: Member) -> AsyncIterator[None]:
    """Give a member its present data back after the block, and leave it stopped."""
    aside = shutil.copytree(member.data_dir, member.data_dir.with_suffix(".aside"))
    yield
    await member.kill()
    shutil.rmtree(member.data_dir)
    aside.rename(member.data_dir)


async def restore_and_write(cluster: Cluster, first: Member, keeps_id: bool = False) -> None:
    restore(cluster, *cluster.members)
    for member in cluster.members if keeps_id else ():
        (member.data_dir / "member" / "origin").unlink()  # 0.6.0 did not write it
    await start_and_write(cluster, first, *(member for member in cluster.members if member is not first))
    await wait_until_published(*cluster.members)


async def start_and_write(cluster: Cluster, *members: Member) -> None:
    await asyncio.gather(*(member.start() for member in members))
    async with cluster.client(members[0].url) as client:
        await ready(client)
        await client.put(b"key", b"new")


async def test_neither_cluster_ends_a_member_of_the_other(stopped: Cluster) -> None:
    m1, m2, old = stopped.members
    async with old_data_aside(old):
        await restore_and_write(stopped, m1)
    await old.start()
    await asyncio.sleep(OBSERVED_S)
    assert [member.is_running for member in stopped.members] == [True, True, True]
    assert m1.engine.status().cluster_id == m2.engine.status().cluster_id != old.engine.status().cluster_id
    assert old.engine.status().leader_id == 0


async def test_one_old_member_ends_nobody_after_a_restore_that_kept_the_id(stopped: Cluster) -> None:
    m1, m2, old = stopped.members
    async with old_data_aside(old):
        await restore_and_write(stopped, m1, keeps_id=True)
    await old.start()
    await asyncio.sleep(OBSERVED_S)
    assert m1.engine.status().cluster_id == old.engine.status().cluster_id
    assert [m1.is_running, m2.is_running] == [True, True]


async def wait_until_published(*members: Member) -> None:
    for member in members:
        await eventually(
            lambda member=member: (
                sum(bool(other.data_id) for other in member.engine.status().members) == len(members)
            )
        )


async def test_one_old_member_ends_nobody_after_a_second_restore_of_the_same_file(stopped: Cluster) -> None:
    m1, m2, old = stopped.members
    restore(stopped, m1, m2, old)
    await start_and_write(stopped, m1, m2, old)
    await wait_until_published(m1, m2, old)
    await m1.kill()
    await m2.kill()
    restore(stopped, m1, m2)
    await m1.start()
    await m2.start()
    await asyncio.sleep(OBSERVED_S)
    assert m1.engine.status().cluster_id == old.engine.status().cluster_id
    assert [m1.is_running, m2.is_running] == [True, True]
    await old.kill()
    restore(stopped, old)
    await start_and_write(stopped, old)


async def test_a_restored_cluster_waits_for_all_its_members(stopped: Cluster) -> None:
    """Otherwise a member that is restored again and a late one would be a quorum without an acknowledged write."""
    m1, m2, late = stopped.members
    restore(stopped, m1, m2, late)
    await m1.start()
    await m2.start()
    await asyncio.sleep(OBSERVED_S)
    assert m1.engine.status().leader_id == 0
    await m2.kill()
    restore(stopped, m2)  # It has promised nothing yet.
    await m2.start()
    await asyncio.sleep(OBSERVED_S)
    await start_and_write(stopped, late)
    await m2.engine.read_index()


async def test_members_that_wait_for_one_that_was_not_restored_say_so(stopped: Cluster, caplog) -> None:
    m1, m2, forgotten = stopped.members
    restore(stopped, m1, m2)
    shutil.rmtree(forgotten.data_dir)
    for member in stopped.members:
        await member.start()
    await eventually(
        lambda: any(
            "every member is restored from the same file" in str(vars(record)) for record in caplog.records
        )
    )


async def test_a_member_that_is_restored_again_is_refused_and_keeps_its_files(stopped: Cluster) -> None:
    m1, again, _ = stopped.members
    await restore_and_write(stopped, m1)
    await again.kill()
    restore(stopped, again)
    again.flags = ["--rejoin"]
    await again.start()
    assert (await again.ended())[0] == EXIT_FORGOTTEN
    assert list(again.data_dir.glob("member/snap/*.snap"))


async def test_a_member_that_loses_its_data_afterwards_is_told_so_and_can_rejoin(stopped: Cluster) -> None:
    m1, _, emptied = stopped.members
    await restore_and_write(stopped, m1)
    known = {0, *(member.data_id for member in m1.engine.status().members)}
    await emptied.kill()
    shutil.rmtree(emptied.data_dir)
    await emptied.start()
    assert (await emptied.ended())[0] == EXIT_FORGOTTEN
    emptied.flags = ["--rejoin"]
    await emptied.start()
    await eventually(lambda: any(member.data_id not in known for member in m1.engine.status().members))
    assert emptied.engine.status().cluster_id == m1.engine.status().cluster_id


@pytest.mark.parametrize("flag", ["--initial-cluster-token=another", "--initial-cluster-state=existing"])
async def test_the_restore_decides_on_the_cluster_and_not_the_first_start(
    stopped: Cluster, flag: str
) -> None:
    m1, m2, _ = stopped.members
    m1.flags = [flag]
    await restore_and_write(stopped, m1)
    assert m1.engine.status().cluster_id == m2.engine.status().cluster_id


async def test_a_repair_takes_nothing_from_an_old_member_with_the_same_cluster_id(stopped: Cluster) -> None:
    """The old log begins with an entry that has the term and the index of the restored snapshot."""
    old, damaged, _ = stopped.members
    async with old_data_aside(old):
        await restore_and_write(stopped, damaged, keeps_id=True)
    await damaged.kill()
    (snapshot,) = damaged.data_dir.glob("member/snap/*.snap")
    snapshot.write_bytes(snapshot.read_bytes()[:-20])
    await old.start()
    await damaged.start()
    async with stopped.client(damaged.url) as client:
        await ready(client)
        assert [kv.version for kv in (await client.range(b"key")).kvs] == [2]


async def test_a_repair_takes_nothing_from_an_earlier_restore_that_has_replaced_the_member(
    stopped: Cluster,
) -> None:
    """Both clusters keep their first leader, so their logs have different entries at the same terms and indexes."""
    restore(stopped, *stopped.members)
    await start_and_write(stopped, *stopped.members)
    await wait_until_published(*stopped.members)
    damaged, intact, old = sorted(
        stopped.members, key=lambda member: member.engine.status().role is Role.LEADER
    )
    await old.engine.remove_member(damaged.engine.status().member_id)
    await damaged.ended()
    shutil.rmtree(damaged.data_dir)
    damaged.flags = ["--rejoin"]
    await damaged.start()
    await eventually(lambda: damaged.name in [member.name for member in old.engine.status().members])
    damaged.flags = []
    for member in stopped.members:
        await member.kill()

    async with old_data_aside(old):
        await restore_and_write(stopped, damaged)
    async with stopped.client(damaged.url) as client:
        await client.put(b"hit", b"by damage")
        await client.put(b"last", b"")
    await damaged.kill()
    (segment,) = damaged.data_dir.glob("member/wal/*.wal")
    segment.write_bytes(segment.read_bytes().replace(b"by damage", b"BY DAMAGE"))
    await intact.kill()
    await old.start()
    await damaged.start()
    await asyncio.sleep(OBSERVED_S)
    await intact.start()
    async with stopped.client(damaged.url) as client:
        await ready(client)
        assert [kv.value for kv in (await client.range(b"hit")).kvs] == [b"by damage"]


async def test_a_new_cluster_can_be_forced_at_the_first_start_after_a_restore(stopped: Cluster) -> None:
    alone = stopped.members[0]
    restore(stopped, alone)
    alone.flags = ["--force-new-cluster"]
    await start_and_write(stopped, alone)
    assert [member.name for member in alone.engine.status().members] == [alone.name]


def files_of(member: Member) -> dict[str, bytes]:
    return {str(path): path.read_bytes() for path in member.data_dir.rglob("*") if path.is_file()}


def restore_without_flags(member: Member) -> None:
    shutil.rmtree(member.data_dir)
    backup = member.data_dir.parent / "backup"
    assert snapshot_command.main(["restore", str(backup), f"--data-dir={member.data_dir}"]) == 0


async def test_a_single_member_needs_no_flags_for_its_restore(stopped: Cluster) -> None:
    member = stopped.members[1]  # The first member has the default peer URL.
    restore_without_flags(member)
    member.flags = [f"--initial-cluster={stopped.initial_cluster.split(',')[1]}"]
    for _ in range(2):
        await member.start()
        async with stopped.client(member.url) as client:
            await ready(client)
            assert (await client.range(b"key")).kvs[0].value == b"old"
        assert await member.terminate() == 0


async def test_a_member_that_the_restore_does_not_list_is_refused_and_changes_no_file(
    stopped: Cluster,
) -> None:
    member = stopped.members[1]  # The first member has the default peer URL.
    restore_without_flags(member)
    before = files_of(member)
    await member.start()
    status, why = await member.ended()
    assert status == 1
    assert "was restored for the cluster default=https://127.0.0.1:2380" in why
    assert files_of(member) == before


async def test_a_start_with_a_taken_peer_port_changes_no_file(stopped: Cluster) -> None:
    member = stopped.members[1]
    restore_without_flags(member)
    before = files_of(member)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        member.flags = [
            f"--initial-cluster={stopped.initial_cluster.split(',')[1]}",
            f"--listen-peer-urls=https://127.0.0.1:{taken.getsockname()[1]}",
        ]
        await member.start()
        status, why = await member.ended()
    assert (status, "already in use" in why) == (1, True)
    assert files_of(member) == before


def alone_at_another_url(member: Member) -> list[str]:
    url = "https://127.0.0.1:2999"
    return [f"--initial-cluster={member.name}={url}", f"--initial-advertise-peer-urls={url}"]


async def test_a_member_that_was_restored_with_peers_does_not_start_alone(stopped: Cluster) -> None:
    restore(stopped, member := stopped.members[1])
    member.flags = alone_at_another_url(member)
    await member.start()
    assert "which has no member with the peer URLs" in (await member.ended())[1]


async def test_the_initial_flags_count_only_for_the_first_start_after_a_restore(stopped: Cluster) -> None:
    await restore_and_write(stopped, member := stopped.members[1])
    await member.kill()
    member.flags = alone_at_another_url(member)
    await member.start()
    async with stopped.client(member.url) as client:
        await ready(client)
        assert (await client.range(b"key")).kvs[0].value == b"new"
