"""One engine in virtual time, on a disk in memory: how it starts, fails and stops."""

import asyncio
import errno
import random
import ssl
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from balsa_store.data_version import LATEST_VERSION, PROTOCOL_VERSION
from balsa_store.raft import engine, member_chores
from balsa_store.raft.config import Join, RaftConfig
from balsa_store.raft.engine import RaftNode
from balsa_store.raft.errors import (
    CannotJoin,
    Corrupted,
    DataDirLocked,
    DiskFailed,
    EntriesLost,
    Forgotten,
    Removed,
)
from balsa_store.raft.interface import Member, MembershipError, NotLeader, OutcomeUnknown, Stopped
from balsa_store.raft.membership import Membership
from balsa_store.raft.network.greeting import Verdict
from balsa_store.raft.storage.disk import OsDisk
from balsa_store.raft.storage.snapshot import SnapshotMeta, SnapshotStore
from tests.store.raft.memory_disk import MemoryDisk
from tests.store.raft.simulated import TOKEN, ident, small, url
from tests.store.raft.toy import Toy
from tests.support.virtual_time import now

pytestmark = pytest.mark.usefixtures("virtual_time")
JOIN = Join(7, [Member(1, "B", tuple(url("B")), ()), Member(2, "", tuple(url("A")), ())])


class Peers:
    """A transport to members that, once connected, vote for this one and take all its entries."""

    def __init__(self):
        self.connected = set()
        self.asked_to_lead = []

    async def start(self, receiver):
        self.receiver = receiver

    async def stop(self): ...

    def set_members(self, members): ...

    def connect(self, names):
        for peer in map(ident, names):
            self.connected.add(peer)
            self.receiver.on_connected(peer)

    def disconnect(self, name):
        self.connected.remove(ident(name))
        self.receiver.on_disconnected(ident(name))

    def send(self, peer, message):
        match message["type"] if peer in self.connected else None:
            case "pre_vote":
                self.receiver.on_message(peer, message | {"type": "pre_vote_reply", "granted": True})
            case "request_vote":
                self.receiver.on_message(peer, message | {"type": "response_vote"})
            case "append_entries":
                taken = {
                    "next_node_idx": message["prevLogIdx"] + len(message["entries"]) + 1,
                    "success": True,
                }
                self.receiver.on_message(peer, message | taken | {"type": "next_node_idx", "reset": False})
            case "timeout_now":
                self.asked_to_lead.append(peer)
        return True


class Directory:
    """One member's data, and the engines that are started on it."""

    def __init__(self):
        self.disk = MemoryDisk()
        self.started = []

    async def start(self, names="A", **settings):
        members = {name: url(name) for name in names}
        config = RaftConfig("A", Path("/nowhere"), members, TOKEN, limits=small(), **settings)
        self.machine = Toy()
        node = RaftNode(config, self.machine, Peers(), self.disk, now, random.Random(1))
        await node.start()
        self.started.append(node)
        return node

    async def lead(self, **settings):
        node = await self.start("ABC", election_timeout_s=5, **settings)
        node.transport.connect("BC")
        await node.propose(b"first")
        await asyncio.sleep(0.5)
        return node

    async def fill(self, *commands):
        node = await self.start()
        for command in commands:
            await node.propose(command)
        await node.stop()
        return Path("/nowhere/member/wal") / f"{0:016x}.wal"


@pytest.fixture
async def directory(virtual_time):
    made = Directory()
    yield made
    for node in made.started:
        await node.stop()


async def test_a_member_publishes_its_urls_and_its_data_once(directory):
    node = await directory.start(advertise_client_urls=["https://A:2379"])
    await node.begun()
    await asyncio.sleep(1)
    status = node.status()
    (member,) = status.members
    assert (member.client_urls, member.data_id != 0, status.last_index) == (("https://A:2379",), True, 3)
    assert node.common_version() == PROTOCOL_VERSION


async def test_a_stop_waits_for_proposals_and_then_refuses_them(directory):
    node = await directory.start()
    proposal = node.propose(b"x")
    await asyncio.gather(node.stop(), asyncio.sleep(0))
    assert (proposal.result(), await node.wait_stopped()) == (1, None)
    operations = directory.disk.operations
    await node.stop()
    with pytest.raises(Stopped, match="is stopping"):
        node.propose(b"y")
    assert directory.disk.operations == operations


async def test_a_stop_gives_up_on_proposals_that_find_no_leader(directory):
    node = await directory.start("AB")
    waiting = asyncio.ensure_future(node.begun())
    proposal = node.propose(b"x", timeout_s=60)
    stop = asyncio.create_task(node.stop())
    await asyncio.sleep(engine.DRAIN_S - 0.05)
    assert (proposal.done(), waiting.done()) == (False, False)
    await asyncio.wait_for(asyncio.gather(stop, waiting), 0.5)
    assert type(proposal.exception()) is Stopped


async def test_a_caller_that_has_gone_disturbs_nobody(directory):
    node = await directory.start()
    node.propose(b"given up").cancel()
    assert await node.propose(b"x") == 2


def fail_syncs(_, name):
    if name == "sync":
        raise OSError(errno.EIO, "Input/output error")


async def test_a_failed_sync_ends_the_member_and_acknowledges_nothing(directory):
    node = await directory.start()
    await node.read_index()
    directory.disk.before = fail_syncs
    with pytest.raises(OutcomeUnknown, match="the member failed"):
        await node.propose(b"x")
    directory.disk.before = lambda *_: None
    failure = await node.wait_stopped()
    with pytest.raises(Stopped, match="Input/output error"):
        await node.read_index()
    node.transport.receiver.greeter.told(1, Verdict.FORGOTTEN)
    await asyncio.sleep(1)
    assert (type(failure), await node.wait_stopped(), directory.machine.commands) == (DiskFailed, failure, [])


async def test_a_member_that_is_known_by_other_data_ends_at_once(directory):
    node = await directory.start("AB")
    waiting = asyncio.ensure_future(node.begun())
    await asyncio.sleep(0.5)
    node.transport.receiver.greeter.told(1, Verdict.FORGOTTEN)
    with pytest.raises(Stopped):
        node.propose(b"x")
    await asyncio.wait_for(asyncio.gather(waiting), 0.001)
    await asyncio.wait_for(node.stop(), 0.001)
    assert type(await node.wait_stopped()) is Forgotten


async def test_a_removed_member_refuses_clients_and_stays_until_the_others_know(directory):
    node = await directory.start("AB", existing=True, join=JOIN)
    greeter = node.transport.receiver.greeter
    greeter.told(9, Verdict.REMOVED)
    stop = asyncio.create_task(node.stop())
    await asyncio.sleep(engine.PARTING_S / 2)
    with pytest.raises(Stopped, match="removed from the cluster"):
        node.propose(b"x")
    stop.cancel()
    stop = asyncio.create_task(node.stop())
    await asyncio.sleep(engine.PARTING_S / 2)
    assert not stop.done()
    greeter.told(1, Verdict.REMOVED)
    await asyncio.wait_for(stop, 1)


async def test_only_a_joining_member_without_a_log_asks_the_others(directory):
    with pytest.raises(CannotJoin):
        await directory.start("AB", existing=True)
    await (await directory.start("AB", existing=True, join=JOIN)).stop()
    status = (await directory.start("AB", existing=True)).status()
    assert (status.cluster_id, status.member_id) == (7, 2)


async def test_damage_that_nobody_can_repair_stops_the_start(directory):
    path = await directory.fill(b"<first>", b"<second>")
    directory.disk.corrupt(path, directory.disk.read(path).index(b"<first>"))
    with pytest.raises(Corrupted, match="which no member has intact"):
        await directory.start()


async def test_a_lone_member_whose_log_lost_its_end_does_not_go_on_without_it(directory, caplog):
    path = await directory.fill(b"<first>", b"<second>")
    directory.disk.truncate(path, directory.disk.read(path).index(b"<second>"))
    operations = directory.disk.operations
    with pytest.raises(EntriesLost):
        await directory.start()
    assert directory.disk.operations == operations
    node = await directory.start("AB")  # its flags name a member that its log does not know
    assert type(await node.wait_stopped()) is EntriesLost
    assert "waiting for a leader that has the entries" in caplog.text


async def test_a_leader_that_was_removed_meanwhile_is_not_asked_for_its_entries(directory):
    assert await (await directory.start())._ask_entries(9, 1) is None


async def test_a_first_member_says_whom_it_waits_for(directory, caplog):
    node = await directory.start("AB")
    await asyncio.sleep(member_chores.AWAITED_S + 1)
    node.transport.receiver.greeter.told(ident("B"), Verdict.KNOWN)
    await asyncio.sleep(2 * member_chores.AWAITED_S)
    assert caplog.text.count("have met once") == 1


async def test_a_first_member_says_who_knows_it_by_other_data(directory, caplog):
    node = await directory.start("ABC")
    node.transport.receiver.greeter.on_expelled = lambda _: None  # as if it doubted the verdict
    node.transport.receiver.greeter.told(ident("B"), Verdict.FORGOTTEN)
    await asyncio.sleep(member_chores.AWAITED_S + 1)
    assert [record.pairs for record in caplog.records if "by other data" in record.msg] == [{"refusing": "B"}]


async def test_a_member_without_a_leader_says_that_a_removal_is_unfinished(directory, caplog):
    node = await directory.lead()
    node.transport.connected.clear()
    with pytest.raises(OutcomeUnknown):
        await node.remove_member(ident("C"))
    await node.stop()
    await directory.start("ABC")
    await asyncio.sleep(member_chores.AWAITED_S + 1)
    assert "a removed member still counts for the majority" in caplog.text


async def test_a_member_that_reaches_a_majority_does_not_advise_a_new_cluster(directory, caplog):
    node = await directory.lead()
    node.transport.connected.clear()
    with pytest.raises(OutcomeUnknown):
        await node.remove_member(ident("C"))
    await node.stop()
    node = await directory.start("ABC")
    node.transport.receiver.on_connected(ident("B"))  # It is connected, but there is no leader yet.
    await asyncio.sleep(member_chores.AWAITED_S + 1)
    assert not node.status().leader_id
    assert "--force-new-cluster" not in caplog.text


async def test_only_a_leader_hands_over_and_only_to_a_voter(directory):
    node = await directory.start()
    with pytest.raises(NotLeader):
        await node.transfer_leadership(9)
    await node.add_member(Member(9, "", tuple(url("B")), (), is_learner=True))
    with pytest.raises(MembershipError, match="bad leader transferee"):
        await node.transfer_leadership(9)
    await node.transfer_leadership(node.status().member_id)
    with pytest.raises(MembershipError, match="member not found"):
        await node.remove_member(10)
    assert (node.status().role, node.status().term) == ("leader", 1)


@pytest.mark.parametrize("lacking", ["server_tls", "client_tls"])
async def test_peers_need_mutual_tls_and_a_failed_start_frees_the_directory(tmp_path, lacking):
    config = on_a_real_disk(tmp_path)
    with pytest.raises(ValueError, match="mutual TLS"):
        await RaftNode(replace(config, **{lacking: None}), Toy(), clock=now).start()
    await (node := RaftNode(config, Toy(), clock=now)).start()
    with pytest.raises(DataDirLocked):
        await RaftNode(config, Toy(), clock=now).start()
    await node.stop()


async def test_a_member_with_the_same_seed_writes_the_same_entry(directory):
    logs = [holder.disk.read(await holder.fill(b"x")) for holder in (directory, Directory())]
    assert len({log[log.rindex(b"\xc4\x01x") - 12 :][:12] for log in logs}) == 1


@pytest.mark.parametrize(("gone", "heir"), ["BC", "CB"])
async def test_a_leader_that_stops_hands_over_to_a_member_that_is_connected(directory, gone, heir):
    (node := await directory.lead()).transport.disconnect(gone)
    await asyncio.sleep(0.01)
    await node.stop()
    assert node.transport.asked_to_lead == [ident(heir)]


@pytest.mark.parametrize("end", ["fails", "stops"])
async def test_a_handover_has_failed_if_the_member_ends_first(directory, end):
    peers = (node := await directory.lead()).transport
    if end == "stops":
        for name in "BC":
            peers.disconnect(name)
        node.propose(b"never committed").cancel()
        await asyncio.sleep(0.01)
        directory.stopping = asyncio.create_task(node.stop())
        await asyncio.sleep(0.5)
        peers.receiver.on_connected(ident("B"))
    else:
        asyncio.get_running_loop().call_later(0.5, peers.receiver.greeter.told, 1, Verdict.FORGOTTEN)
    with pytest.raises(MembershipError, match="did not take over"):
        await node.transfer_leadership(ident("B"))


async def test_a_member_that_applies_its_removal_answers_and_then_ends(directory):
    node = await directory.lead()
    await node.remove_member(ident("A"))
    assert type(await asyncio.wait_for(node.wait_stopped(), 0.1)) is Removed


def on_a_real_disk(directory, **settings):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    members = {"A": ["https://127.0.0.1:2380"]}
    return RaftConfig(
        "A", directory, members, server_tls=context, client_tls=context, limits=small(), **settings
    )


async def test_a_member_listens_where_it_is_told(tmp_path):
    await (
        node := RaftNode(on_a_real_disk(tmp_path, listen_urls=["https://127.0.0.1:2399"]), Toy(), clock=now)
    ).start()
    _, writer = await asyncio.open_connection("127.0.0.1", 2399)
    writer.close()
    assert node.common_version() == LATEST_VERSION
    await node.stop()


async def test_a_member_whose_snapshot_does_not_list_it_ends_as_removed(tmp_path):
    writer = SnapshotStore(OsDisk(), tmp_path / "member/snap").write(SnapshotMeta(3, 1, Membership({})))
    writer.write_all(Toy().snapshot().chunks())
    writer.finish()
    await (node := RaftNode(on_a_real_disk(tmp_path), Toy(), clock=now)).start()
    assert type(await node.wait_stopped()) is Removed
    await node.stop()


async def test_a_joiner_waits_for_the_earlier_entries_until_it_is_removed(directory):
    node = await directory.start("AB", existing=True, join=replace(JOIN, index=5))
    waiting = asyncio.create_task(node.begun())
    await asyncio.sleep(1)
    assert not waiting.done()
    node.transport.receiver.greeter.told(1, Verdict.REMOVED)
    await asyncio.wait_for(waiting, 5)


async def test_a_member_does_not_publish_again_what_its_snapshot_has(directory):
    node = await directory.start(snapshot_count=1)
    await asyncio.sleep(2)
    last_index = node.status().last_index
    await node.stop()
    node = await directory.start()
    await asyncio.sleep(2)
    assert node.status().last_index == last_index + 1  # Each term begins with an empty entry.


CLIENT_TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
A, B, C = (Member(ident(name), name, tuple(url(name)), ()) for name in "ABC")


@pytest.fixture
def who_is_there(monkeypatch):
    """Replace the request for a peer's members. The peer lists only B."""
    monkeypatch.setattr(member_chores, "who_is_there", request := AsyncMock(return_value=Join(7, [B])))
    return request


async def test_a_peer_that_cannot_decide_is_asked_for_its_members_once_at_a_time(directory, who_is_there):
    greeter = (await directory.lead(client_tls=CLIENT_TLS)).transport.receiver.greeter
    greeter.on_deferred(C)
    greeter.on_deferred(C)
    await asyncio.sleep(6)
    assert who_is_there.await_count == 1
    await asyncio.sleep(60)
    greeter.on_deferred(C)
    await asyncio.sleep(6)
    assert who_is_there.await_count == 2


async def test_a_leader_that_a_peer_knows_at_an_old_url_hands_over(directory, who_is_there):
    node = await directory.lead(client_tls=CLIENT_TLS)
    node.transfer_leadership = AsyncMock()
    who_is_there.return_value = Join(7, [replace(A, peer_urls=tuple(url("old"))), B])
    await node._chores._hand_over_if_unknown(C)
    node.transfer_leadership.assert_awaited_once_with(B.id)


@pytest.mark.parametrize("change", ["none", "a voter moves", "a learner leaves"])
async def test_no_other_change_counts_as_the_unfinished_removal_of_a_voter(directory, change):
    node = await directory.lead()
    await node.add_member(Member(ident("D"), "D", tuple(url("D")), (), is_learner=True))
    node.transport.connected.clear()
    if change == "a voter moves":
        with pytest.raises(OutcomeUnknown):
            await node.update_member(replace(C, peer_urls=tuple(url("E"))))
    elif change == "a learner leaves":
        with pytest.raises(OutcomeUnknown):
            await node.remove_member(ident("D"))
    assert node._chores._unfinished_removal() is None


async def test_a_stopped_member_asks_no_peer_for_its_members(directory, who_is_there):
    node = await directory.lead(client_tls=CLIENT_TLS)
    await node.stop()
    node.transport.receiver.greeter.on_deferred(C)
    await asyncio.sleep(6)
    who_is_there.assert_not_called()


async def test_no_peer_is_asked_for_its_members_without_tls(directory, who_is_there):
    greeter = (await directory.lead()).transport.receiver.greeter
    greeter.on_deferred(C)
    await asyncio.sleep(6)
    who_is_there.assert_not_called()


async def test_a_follower_does_not_ask_a_peer_that_does_not_know_it(directory, who_is_there):
    node = await directory.start("ABC", client_tls=CLIENT_TLS)
    await node._chores._hand_over_if_unknown(C)
    who_is_there.assert_not_called()


@pytest.mark.parametrize(
    "obstacle", [None, "known by now", "another handover", "heir disconnected", "heir silent", "deposed"]
)
async def test_an_unknown_leader_hands_over_unless_there_is_an_obstacle(directory, who_is_there, obstacle):
    node = await directory.lead(client_tls=CLIENT_TLS)
    node.transfer_leadership = AsyncMock()

    async def answer(*_):
        match obstacle:
            case "known by now":
                return Join(7, [A, B])
            case "another handover":
                node._replica.transfer(C.id, now() + 5)
            case "heir disconnected":
                node.transport.disconnect("B")
                await asyncio.sleep(0.01)
            case "heir silent":
                node.transport.connected.remove(B.id)
                await asyncio.sleep(6)
            case "deposed":
                node._replica.step_down()
        return Join(7, [B])

    who_is_there.side_effect = answer
    await node._chores._hand_over_if_unknown(C)
    heirs = [call.args[0] for call in node.transfer_leadership.await_args_list]
    assert heirs == ([] if obstacle else [B.id])
