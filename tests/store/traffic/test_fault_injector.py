"""A fault does what docs/reference/faults.md says. It harms neither the clients that it does not name, nor the
terminal of whoever reads its effects."""

import asyncio
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
from aetcd.rpc import rpc_pb2 as pb

from balsa_base.program import faults
from balsa_launcher.faults import journals
from balsa_store.client import record_reader
from balsa_store.client.login import Login
from balsa_store.traffic.faults import rules
from tests.store.api.grpc.peer import Peer, framed
from tests.store.members import running_cluster
from tests.store.traffic.clients import identify_as
from tests.support.virtual_time import now
from tests.support.waiting import eventually

pytestmark = [pytest.mark.usefixtures("in_process"), pytest.mark.costly]


@pytest.fixture
async def store(tls, tmp_path, monkeypatch):
    journal = journals.new_path(tmp_path)
    journals.create(journal)
    monkeypatch.setattr(faults, "directory", tmp_path)

    def arm(kind, client, **options):
        fault = {"kind": kind, "journal": journal.name, "clients": [client], **options}
        faults.obey(faults.Faults(client_faults=[fault]))

    async def connect(program, pid=4711):
        identify_as(monkeypatch, program=program, pid=pid)
        peer = await Peer.connect(cluster.members[0].port, tls.client_context())
        cleanup.callback(peer.transport.abort)
        await asyncio.sleep(0.1)
        return peer

    async with running_cluster(tmp_path, tls, flags=["--record-requests"]) as cluster:
        with ExitStack() as cleanup:
            cleanup.callback(faults.obey, faults.Faults())
            yield SimpleNamespace(cluster=cluster, journal=journal, arm=arm, connect=connect)


def watch(peer, key, **headers):
    return peer.open("Watch", framed(pb.WatchRequest(create_request={"key": key})), **headers)


async def value_of(peer, key, **options):
    return b"".join(record.value for record in (await peer.call("Range", key=key, **options)).kvs)


def send_put(peer, key, value):
    return peer.open("Put", framed(pb.PutRequest(key=key, value=value)), end=True)


async def test_one_write_below_the_prefix_is_applied_and_loses_its_reply(store):
    peer = await store.connect("jobsvc")
    store.arm("lose-reply", "program/jobsvc", key="/jobs/")
    await peer.call("Put", key=b"/other", value=b"1")
    stream = send_put(peer, b"/jobs/7", b"1")
    await asyncio.sleep(1)
    assert peer.is_closed
    assert not peer.data[stream]
    again = await store.connect("jobsvc")
    assert await value_of(again, b"/jobs/7") == b"1"
    await again.call("Put", key=b"/jobs/7", value=b"2")
    assert journals.effects(store.journal) == [
        "the Put of /jobs/7 by jobsvc (pid 4711) was applied at revision 3, and its reply was lost"
    ]


@pytest.mark.parametrize(
    ("direction", "applied_s", "answered_s"), [("in", 2, 2), ("out", 0, 2), ("both", 2, 4)]
)
async def test_a_delay_holds_back_only_its_direction(store, direction, applied_s, answered_s):
    peer = await store.connect("jobsvc")
    bystander = await store.connect("bystander")
    store.arm("client-delay", "program/jobsvc", delay_s=2.0, direction=direction)
    began_s = now()
    stream = send_put(peer, b"a", b"1")
    await eventually(lambda: value_of(bystander, b"a"), "the write")
    assert now() - began_s == pytest.approx(applied_s, abs=0.6)
    await peer.read(stream)
    assert now() - began_s == pytest.approx(answered_s, abs=0.6)


async def test_what_a_silenced_client_has_sent_arrives_when_the_fault_ends(store):
    peer = await store.connect("jobsvc")
    bystander = await store.connect("bystander")
    store.arm("client-drop", "program/jobsvc")
    stream = send_put(peer, b"a", b"1")
    await asyncio.sleep(3)
    assert await value_of(bystander, b"a") == b""
    faults.obey(faults.Faults())
    await peer.read(stream)
    assert await value_of(bystander, b"a") == b"1"


@pytest.mark.parametrize("prefix", ["", "/leader"])
async def test_a_client_is_silent_until_its_lease_has_expired_by_itself(store, prefix):
    peer = await store.connect("jobsvc")
    bystander = await store.connect("bystander", pid=4712)
    lease = (await peer.call("LeaseGrant", TTL=3)).ID
    granted_s = now()
    if prefix:
        store.arm("expire-lease", "all", key=prefix)
    await peer.call("Put", key=b"/leader", value=b"me", lease=lease)
    if prefix:  # Only the process that made the put is cut off.
        assert await value_of(bystander, b"/leader") == b"me"
    else:
        store.arm("expire-lease", "all")
    assert await value_of(peer, b"/leader") == b""
    assert 3 <= now() - granted_s < 4


async def test_only_serializable_reads_below_the_prefix_are_stale(store):
    peer = await store.connect("jobsvc")
    for key in (b"/jobs/7", b"/other"):
        await peer.call("Put", key=key, value=b"old")
    store.arm("stale-read", "program/jobsvc", key="/jobs/")
    for key in (b"/jobs/7", b"/other"):
        await peer.call("Put", key=key, value=b"new")
    stale = await peer.call("Range", key=b"/jobs/7", serializable=True)
    assert (stale.kvs[0].value, stale.header.revision) == (b"old", 3)
    assert await value_of(peer, b"/jobs/7") == b"new"
    assert await value_of(peer, b"/other", serializable=True) == b"new"


async def test_a_stale_read_lags_no_further_than_a_compaction_allows(store):
    peer = await store.connect("jobsvc")
    store.arm("stale-read", "program/jobsvc")
    for value in (b"2", b"3", b"4"):
        await peer.call("Put", key=b"a", value=value)
    await peer.call("Compact", revision=3)
    assert await value_of(peer, b"a", serializable=True) == b"3"


async def test_an_effect_escapes_the_name_of_its_client(store):
    await store.connect("a\x1b[2J\nb")
    store.arm("client-cut", "all")
    (effect,) = journals.effects(store.journal)
    assert r"a\x1b[2J\nb (pid 4711)" in effect


async def test_connections_that_a_fault_spares_cost_no_time_while_it_lasts(store, monkeypatch):
    await store.connect("bystander")
    store.arm("lose-reply", "program/jobsvc")
    asked = []
    monkeypatch.setattr(rules, "selects", lambda _, client: asked.append(client))
    await asyncio.sleep(1)
    assert asked == []


async def test_a_fault_reaches_a_connection_whose_user_is_known_only_from_a_watch(store):
    async with store.cluster.client() as owner:
        await owner.auth.add_user("root", "pw")
        await owner.auth.grant_role("root", "root")
        await owner.auth.enable()
    async with store.cluster.client(login=Login("root", "pw")) as root:
        await root.range(b"a")
        token = root._transport._token.header.split()[-1].decode()
    peer = await store.connect("jobsvc")
    store.arm("client-cut", "user/root")
    await asyncio.sleep(1)
    assert not peer.transport.is_closing()
    watch(peer, b"a", token=token)
    await asyncio.sleep(1)
    assert peer.transport.is_closing()


async def test_withheld_watches_leave_room_for_the_watches_of_other_clients(store, monkeypatch):
    monkeypatch.setattr("balsa_store.api.grpc.watch.MAX_WATCH_STREAMS", 2)
    struck = await store.connect("jobsvc")
    watch(struck, b"a")
    await asyncio.sleep(1)
    store.arm("compact-watch", "program/jobsvc")
    bystander = await store.connect("bystander")
    watch(bystander, b"b")
    await asyncio.sleep(1)
    async with store.cluster.client() as owner:
        assert {state.key for state in (await record_reader.live(owner)).watches} == {b"a", b"b"}


async def test_a_cut_with_a_prefix_begins_with_the_first_request_below_it(store):
    peer = await store.connect("jobsvc")
    bystander = await store.connect("bystander")
    store.arm("client-cut", "program/jobsvc", key="/jobs/")
    await peer.call("Put", key=b"/other", value=b"1")
    send_put(peer, b"/jobs/7", b"1")
    await eventually(lambda: peer.is_closed, "the reset")
    assert await value_of(bystander, b"/jobs/7") == b""
    assert (await store.connect("jobsvc")).is_closed


async def test_a_cut_with_a_prefix_can_begin_with_a_watch(store):
    peer = await store.connect("jobsvc")
    store.arm("client-cut", "program/jobsvc", key="/jobs/")
    watch(peer, b"/other")
    await peer.call("Put", key=b"/other", value=b"1")
    watch(peer, b"/jobs/7")
    await eventually(lambda: peer.is_closed, "the reset")


async def test_a_silence_with_a_prefix_holds_back_the_write_that_begins_it(store):
    peer = await store.connect("jobsvc")
    bystander = await store.connect("bystander")
    store.arm("client-drop", "program/jobsvc", key="/report")
    lease = (await peer.call("LeaseGrant", TTL=2)).ID
    await peer.call("Put", key=b"/leader", value=b"me", lease=lease)
    assert await value_of(peer, b"/report") == b""
    send_put(peer, b"/report", b"late")
    await asyncio.sleep(0.1)
    send_put(peer, b"/other", b"late")
    await asyncio.sleep(4)
    peer.transport.abort()  # A request that is on its way arrives even if its client has given up.
    assert [await value_of(bystander, key) for key in (b"/leader", b"/report", b"/other")] == [b""] * 3
    faults.obey(faults.Faults())
    await eventually(lambda: value_of(bystander, b"/report"), "the late write")


async def test_a_compaction_can_cancel_a_watch_on_a_stream_that_stays_open(store):
    peer = await store.connect("jobsvc")
    stream = watch(peer, b"a")
    assert pb.WatchResponse.FromString(await peer.read(stream)).created
    store.arm("compact-watch", "program/jobsvc", connection="open")
    for value in (b"2", b"3"):
        await peer.call("Put", key=b"a", value=value)
    response = pb.WatchResponse.FromString(await peer.read(stream))
    assert (response.canceled, response.compact_revision, list(response.events)) == (True, 3, [])
    assert await value_of(peer, b"a") == b"3"


@pytest.mark.parametrize("connection", ["reset", "open"])
async def test_only_the_earlier_tokens_of_the_named_client_become_invalid(store, connection):
    async def log_in(peer):
        return (await peer.call("Authenticate", name="root", password="pw")).token

    async def is_accepted(peer, token):
        stream = peer.open("Range", framed(pb.RangeRequest(key=b"a")), end=True, token=token)
        await asyncio.sleep(0.1)
        return bool(peer.data[stream])

    async with store.cluster.client() as owner:
        await owner.auth.add_user("root", "pw")
        await owner.auth.grant_role("root", "root")
        await owner.auth.enable()
    peer = await store.connect("jobsvc")
    bystander = await store.connect("bystander")
    old = await log_in(peer)
    others = await log_in(bystander)
    store.arm("expire-token", "program/jobsvc", connection=connection)
    await asyncio.sleep(0.1)
    assert peer.is_closed == (connection == "reset")
    again = await store.connect("jobsvc")
    assert not await is_accepted(again, old)
    assert await is_accepted(again, await log_in(again))
    assert await is_accepted(bystander, others)
