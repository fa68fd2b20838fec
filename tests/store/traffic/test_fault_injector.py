"""A fault harms neither the clients that it does not name, nor the terminal of whoever reads its effects."""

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

pytestmark = [pytest.mark.usefixtures("in_process"), pytest.mark.costly]


@pytest.fixture
async def store(tls, tmp_path, monkeypatch):
    journal = journals.new_path(tmp_path)
    journals.create(journal)
    monkeypatch.setattr(faults, "directory", tmp_path)

    def arm(kind, client):
        fault = {"kind": kind, "journal": journal.name, "clients": [client]}
        faults.obey(faults.Faults(client_faults=[fault]))

    async def connect(program):
        identify_as(monkeypatch, program=program, pid=4711)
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
