"""What a member tells a connection that has not greeted it, by the certificate that it shows."""

import asyncio
import socket
from contextlib import suppress
from dataclasses import replace
from functools import partial
from unittest.mock import Mock

import pytest

from balsa_store.raft.codec import FrameReader, decode, encode
from balsa_store.raft.config import Binding
from balsa_store.raft.errors import Diverged
from balsa_store.raft.interface import Member
from balsa_store.raft.network import peer_requests, transport
from balsa_store.raft.network.greeting import Verdict
from balsa_store.raft.repair import answers, exchange
from tests.store.raft.history_check_support import Member as Follower
from tests.store.raft.history_check_support import log_of
from tests.store.raft.peer_transport_support import CLUSTER, Pair, contexts, stale
from tests.store.raft.scripted import Scripted

pytestmark = pytest.mark.usefixtures("virtual_time")
HASH = {"type": "hash_request", "cluster_id": CLUSTER, "revision": 9, "is_suspected": False}
REPAIR = {"type": "repair_request", "cluster_id": CLUSTER, "last": 9, "snapshot": 0, "offset": 0}
ENTRIES = {"type": "repair_reply", "end_term": 1, "end_index": 9, "pieces": (), "snapshot": 0, "data": b""}
KNOWN = {"type": "verdict", "verdict": Verdict.KNOWN}


class Caller:
    """Dials m2, which runs alone."""

    def __init__(self, tls):
        self.tls = tls
        self.pair = Pair(tls)
        self.writers = []
        self.member, self.hello, self.hashed = self.pair.high, self.pair.low.hello(), []
        self.member.applied = 33
        self.member.transport._requests._answer_repair = lambda _: ENTRIES
        self.member.transport._requests._answer_hash = self._hash

    async def _hash(self, revision, _):
        await asyncio.sleep(0.1)
        self.hashed.append(revision)
        return revision * 2 or None

    async def say(self, name, *messages, wait_s=0.5):
        """Return the messages that come after the member's hello, and "closed" if it hangs up."""
        address = transport.address(self.member.member.peer_urls[0])
        reader, writer = await asyncio.open_connection(*address, ssl=contexts(self.tls, name)[1])
        self.writers.append(writer)
        writer.write(b"".join(map(encode, messages)))
        data = b""
        end = []
        with suppress(TimeoutError):
            async with asyncio.timeout(wait_s):
                while more := await reader.read(4096):
                    data += more
                end = ["closed"]
        self.replies = [
            message for message in map(decode, FrameReader().feed(data)) if message["type"] != "hello"
        ]
        return [reply["type"] for reply in self.replies] + end


@pytest.fixture
async def caller(tls, virtual_time):
    made = Caller(tls)
    crashes = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: crashes.append(context))
    await made.member.transport.start(made.member)
    yield made
    for writer in made.writers:
        writer.close()
    await made.member.transport.stop()
    assert crashes == []


@pytest.mark.parametrize(
    ("request_", "answer"), [(HASH, ["hash_reply", "closed"]), (REPAIR, ["repair_reply"])]
)
async def test_only_a_member_of_this_cluster_is_told_of_the_data(caller, request_, answer):
    assert await caller.say("m1", request_) == answer
    assert await caller.say("m3", request_) == ["closed"]
    assert await caller.say("m1", request_ | {"cluster_id": CLUSTER + 1}) == ["closed"]


def test_a_certificate_without_a_name_is_not_that_of_a_member_that_has_none_yet():
    with pytest.raises(transport.ProtocolError):
        peer_requests.check_member(None, HASH, [("m1", ()), ("", ())], CLUSTER, Binding.NAME)


async def test_a_member_that_cannot_answer_says_nothing(caller):
    assert await caller.say("m1", HASH | {"revision": 0}) == ["closed"]
    caller.member.transport._requests._answer_repair = caller.member.transport._requests._answer_hash = None
    assert (await caller.say("m1", HASH), await caller.say("m1", REPAIR)) == (["closed"], [])


async def test_a_leader_that_is_syncing_a_new_term_is_still_compared(caller, tls):
    """The leader is deposed just after its first message. Without its answer, the follower would trust it."""
    leader = Scripted()
    leader.hear("B", "stale", term=1)
    leader.lead()
    leader.propose(b"written after a restore")
    term = leader.log.term
    follower = Follower(log_of([leader.log.entry(2), (b"acknowledged before the restore", 3, term)], 1))
    caller.member.transport._requests._answer_repair = partial(answers.of_running, leader.member.storage)
    leader.receive("B", "stale", term=term + 1)
    leader.replica.step()
    await follower.receive(term)
    asyncio.get_running_loop().call_later(transport.GREETING_TIMEOUT_S + 1, leader.replica.sync)
    urls = caller.member.member.peer_urls
    follower.replies.put_nowait(await exchange.ask_entries(contexts(tls, "m1")[1], CLUSTER, urls, 3))
    await asyncio.sleep(0)
    assert follower.heard == []
    assert [type(failure) for failure in follower.failures] == [Diverged]


async def test_a_repair_request_waits_until_it_can_be_answered(caller):
    replies = iter([None, None, None, ENTRIES])
    caller.member.transport._requests._answer_repair = lambda _: next(replies)
    assert await caller.say("m1", REPAIR) == ["repair_reply", "closed"]


async def test_only_one_repair_request_waits_and_only_while_its_connection_lasts(caller):
    attempts = []
    caller.member.transport._requests._answer_repair = attempts.append
    assert await caller.say("m1", REPAIR, REPAIR) == ["closed"]
    attempts.clear()
    await asyncio.sleep(1)
    assert attempts == []


async def test_a_connection_gets_one_hash_and_none_is_computed_once_it_is_gone(caller):
    assert (await caller.say("m1", HASH, HASH), caller.hashed) == (["closed"], [])
    await asyncio.sleep(1)
    assert caller.hashed == []


async def test_a_hash_counts_only_from_the_member_that_was_asked(caller, tls):
    async def ask(member_id, name="m1"):
        member = Member(member_id, "m2", caller.member.member.peer_urls, ())
        return await exchange.ask_hash(contexts(tls, name)[1], CLUSTER, member, 9, is_suspected=False)

    assert [await ask(2000), await ask(3000), await ask(2000, "m3")] == [18, None, None]


async def test_whoever_may_join_is_told_the_members(caller):
    assert await caller.say("m3", {"type": "members_request", "version": 2}) == ["members_reply"]
    assert (caller.replies[0]["cluster_id"], caller.replies[0]["index"]) == (CLUSTER, 33)


async def test_nothing_is_heard_before_both_have_greeted_and_agreed(caller):
    hello = caller.hello
    for messages in (
        [stale(1)],
        [KNOWN, stale(1)],
        [hello, stale(1)],
        [hello, KNOWN | {"verdict": 9}, stale(1)],
        [hello, KNOWN | {"verdict": Verdict.LATER}, stale(1)],
        [hello | {"takes_part": False}, KNOWN, stale(1)],
    ):
        assert ((await caller.say("m1", *messages))[-1], caller.member.heard) == ("closed", []), messages
    assert await caller.say("m1", hello, KNOWN, KNOWN, stale(1)) == ["verdict"]
    assert caller.member.heard == ["+1000", 1]


async def test_a_member_that_is_refused_is_told_why_and_is_not_heard_whatever_it_says(caller):
    caller.member.verdict = Verdict.FORGOTTEN
    assert await caller.say("m1", caller.hello) == ["verdict", "closed"]
    assert caller.replies[0]["verdict"] == Verdict.FORGOTTEN
    for verdict in (Verdict.KNOWN, Verdict.FORGOTTEN):
        await caller.say("m1", caller.hello, KNOWN | {"verdict": verdict}, stale(1))
    assert caller.member.heard == []


@pytest.mark.parametrize(
    ("name", "member_id", "heard"),
    [
        pytest.param("m3", 1000, [], id="another name for a member"),
        pytest.param("m1", 4000, [], id="a member's name for one that has not started"),
        pytest.param("m2", 2000, [], id="this member itself"),
        pytest.param("m3", 5000, [], id="no member"),
        pytest.param("m3", 4000, ["+4000"], id="a new name for one that has not started"),
    ],
)
async def test_a_certificate_speaks_for_one_member(caller, name, member_id, heard):
    added = Member(4000, "", ("https://127.0.0.1:2",), ())
    caller.member.transport.set_members(caller.pair.members | {4000: added})
    await caller.say(name, caller.hello | {"member_id": member_id}, KNOWN)
    assert caller.member.heard == heard


@pytest.mark.parametrize(
    ("takes_part", "cluster_id", "is_advised"),
    [(False, CLUSTER ^ 1, True), (True, CLUSTER ^ 1, False), (False, CLUSTER ^ 2**32, False)],
    ids=["it waits, and has the same flags", "it has begun", "other flags"],
)
async def test_only_a_member_that_waits_for_a_restored_cluster_advises_to_restore_the_others(
    caller, caplog, takes_part, cluster_id, is_advised
):
    caller.member.takes_part = takes_part
    assert await caller.say("m1", caller.hello | {"cluster_id": cluster_id}) == ["closed"]
    (why,) = (record.pairs["why"] for record in caplog.records if "closing" in record.msg)
    assert ("every member is restored from the same file" in why) is is_advised


async def test_a_new_connection_of_a_member_replaces_its_old_one(caller):
    for term in (1, 2):
        await caller.say("m1", caller.hello, KNOWN, stale(term))
    assert caller.member.heard == ["+1000", 1, "-1000", "+1000", 2]
    assert caller.member.transport.send(1000, stale(3))
    assert not caller.member.transport.send(5000, stale(3))


async def test_a_peer_is_pinged_again_only_when_it_has_answered(caller):
    pong = {"type": "pong", "number": 999}
    messages = asyncio.create_task(
        caller.say("m1", caller.hello, KNOWN, pong, wait_s=3 * transport.PING_INTERVAL_S)
    )
    await asyncio.sleep(transport.PING_INTERVAL_S + 0.1)
    caller.writers[0].write(encode(pong))
    assert await messages == ["verdict", "ping"]


async def test_a_peer_that_is_cut_off_is_not_pinged(caller):
    caller.member.transport.faults.cut(["m1"])
    assert await caller.say("m1", caller.hello, KNOWN, wait_s=2 * transport.PING_INTERVAL_S) == ["verdict"]


async def test_strangers_do_not_keep_a_member_from_dialling_a_peer_that_stays_away(caller):
    await caller.say("m3", wait_s=0.1)
    await caller.say("m3", caller.hello | {"member_id": 4000}, wait_s=0.1)
    caller.member.on_founded()
    low = caller.pair.low
    low.transport.set_members(caller.pair.members | {2000: Member(2000, "m2", ("https://127.0.0.1:1",), ())})
    await low.transport.start(low)
    await asyncio.sleep(transport.UNHEARD_S)
    assert caller.member.heard == ["+1000"]
    await low.transport.stop()


async def test_a_member_that_has_begun_to_stop_hears_and_greets_nobody(caller):
    await caller.say("m1", caller.hello, KNOWN)
    await caller.say("m1")
    caller.member.transport._receiver = None
    caller.member.on_founded()
    for writer, message in zip(caller.writers, (stale(1), caller.hello), strict=True):
        writer.write(encode(message))
    assert (await caller.say("m1"), caller.member.heard) == (["closed"], ["+1000"])


def test_sockets_that_are_given_replace_the_urls():
    assert transport.listen_places(["open"], ["https://127.0.0.1:1"]) == [{"sock": "open"}]


@pytest.mark.parametrize("has_timeout", [True, False])
def test_a_connection_sends_at_once_and_notices_a_dead_peer_where_the_system_can(monkeypatch, has_timeout):
    options = socket.TCP_NODELAY, socket.TCP_USER_TIMEOUT
    if not has_timeout:
        monkeypatch.delattr(socket, "TCP_USER_TIMEOUT")
    with socket.socket() as sock:
        transport._tune(sock)
        assert [bool(sock.getsockopt(socket.IPPROTO_TCP, option)) for option in options] == [
            True,
            has_timeout,
        ]


@pytest.mark.parametrize(
    ("hosts", "listened"),
    [
        (["0.0.0.0"], [None]),
        (["[::]"], [None]),
        (["127.0.0.1"], ["127.0.0.1"]),
        (["0.0.0.0", "[::]"], ["0.0.0.0", "::"]),
    ],
)
def test_a_wildcard_stands_for_both_families_if_it_has_its_port_alone(hosts, listened):
    places = transport.listen_places([], [f"https://{host}:2380" for host in hosts])
    assert places == [{"host": host, "port": 2380} for host in listened]


@pytest.mark.parametrize(
    ("binding", "host", "is_believed"),
    [
        (Binding.HOST, "127.0.0.1", True),
        (Binding.HOST, "127.0.0.9", False),
        (Binding.NAME, "127.0.0.9", True),
    ],
)
async def test_only_a_peer_at_a_members_host_can_end_this_member(caller, binding, host, is_believed):
    member = caller.member
    member.told = Mock()
    member.met_other_cluster = Mock()
    member.transport._binding = binding
    member.transport.set_members({2000: Member(2000, "m2", (f"https://{host}:2381",), ())})
    hello = caller.hello | {"member_id": 3000}
    await caller.say("m3", hello, KNOWN | {"verdict": Verdict.REMOVED})
    await caller.say("m3", hello | {"cluster_id": CLUSTER + 1})
    assert (member.told.called, member.met_other_cluster.called) == (is_believed, is_believed)


@pytest.mark.parametrize(("listed", "logged"), [("m1", "m1"), ("", "m3")])
async def test_a_peer_is_called_as_its_certificate_until_it_has_a_name(caller, caplog, listed, logged):
    caplog.set_level("INFO")
    members = caller.pair.members
    caller.member.transport._binding = Binding.HOST
    caller.member.transport.set_members(members | {1000: replace(members[1000], name=listed)})
    await caller.say("m3", caller.hello, KNOWN)
    assert [record.pairs["peer"] for record in caplog.records if "established" in record.msg] == [logged]


@pytest.mark.parametrize("cluster_id", [CLUSTER, CLUSTER + 1])
async def test_one_of_two_voters_in_another_cluster_outnumbers_a_member(tls, cluster_id):
    pair = Pair(tls)
    pair.high.changes = {"cluster_id": cluster_id}
    await pair.start()
    await pair.high.transport.stop()
    await asyncio.sleep(1)
    assert pair.low.transport.is_outnumbered is (cluster_id != CLUSTER)
    pair.low.transport.set_members({})
    assert not pair.low.transport.is_outnumbered
    await pair.low.transport.stop()
