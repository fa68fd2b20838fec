"""Requests for many keys from the state machine outwards: watchers, named writes, service, transports."""

import asyncio
import json
from base64 import b64decode
from functools import partial
from unittest.mock import Mock

import pytest
from aetcd.rpc import rpc_pb2 as pb

from balsa_store.api import long_answers
from balsa_store.api.channel.long_results import as_msgpack
from balsa_store.api.gateway import encode, streams
from balsa_store.api.grpc import responses
from balsa_store.api.http import server
from balsa_store.client import channel_codec, channel_frames
from balsa_store.client.types import PutOp
from balsa_store.mvcc import messages as kv
from balsa_store.mvcc import slices
from balsa_store.mvcc.errors import KeyNotFound
from balsa_store.mvcc.messages import Refusal
from balsa_store.mvcc.slices import finished
from balsa_store.service import download, watch_session
from balsa_store.service.service import StoreService
from balsa_store.state import log_commands as c
from balsa_store.state.lease_keeper import LeaseKeeper
from balsa_store.state.machine import StoreMachine
from balsa_store.watch import hub
from balsa_store.watch.stream import Spec
from tests.store.api.doubles import InstantEngine
from tests.store.api.gateway_support import ask, b, connect, message, next_result
from tests.store.api.grpc.peer import Peer, framed
from tests.store.members import running_cluster

KEYS = [b"k%02d" % number for number in range(14)]
ALL = {"key": b"k", "range_end": b"l"}
LEASE = 7
DELETIONS = {
    "a range": kv.DeleteRangeRequest(**ALL),
    "a transaction": kv.TxnRequest(success=[kv.RequestOp(request_delete_range=kv.DeleteRangeRequest(**ALL))]),
    "a lease": c.LeaseRevoke(LEASE),
    "a named write": c.Named(1, 1, 0, c.encode(kv.DeleteRangeRequest(**ALL))),
}


@pytest.fixture(autouse=True)
def short_slices(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(slices, "SLICE_KEYS", 4)
    monkeypatch.setattr(long_answers, "YIELD_RECORDS", 3)
    monkeypatch.setattr(hub, "SYNC_TURN_CHANGES", 5)


def encoded(*commands: c.Command) -> list[bytes]:
    return list(map(c.encode, commands))


@pytest.fixture
def machine() -> StoreMachine:
    made = StoreMachine(LeaseKeeper(lambda: 0.0))
    puts = (kv.PutRequest(key, b"v", LEASE) for key in KEYS)
    made.apply(1, encoded(c.OpenSession(1), c.LeaseGrant(LEASE, 60), *puts))
    return made


def service_of(machine: StoreMachine) -> StoreService:
    return StoreService(InstantEngine(machine), machine, LeaseKeeper(lambda: 0.0))


def watch(machine: StoreMachine, spec: Spec, start_revision: int = 0):
    """Return a function that does what a connection does when it is woken, and returns all batches so far."""
    woken = asyncio.Event()
    batches = []
    stream = machine.hub.open_stream(woken.set)
    machine.hub.create(stream, spec, start_revision, progress_notify=False)

    def given() -> list[list[kv.Record]]:
        while woken.is_set():
            woken.clear()
            batches.extend(
                [e.record for e in response.batch.events] for response in stream.take() if response.batch
            )
            if machine.hub.sync(stream):
                woken.set()
        return batches

    return given


@pytest.mark.parametrize("name", DELETIONS)
def test_a_watcher_gets_a_deletion_whole_and_once_whenever_it_came(machine, name: str) -> None:
    revision = machine.store.revision + 2
    watchers = [watch(machine, Spec(b"k", b"l"))]
    for step, _ in enumerate(
        machine.start(2, encoded(kv.PutRequest(b"a"), DELETIONS[name], kv.PutRequest(b"z")))
    ):
        assert machine.is_midway
        if machine.store.revision < revision:
            watchers += [watch(machine, Spec(b"k", b"l")), watch(machine, Spec(b"k", b"l%d" % step))]
            watchers += [watch(machine, Spec(b"j", b"l%d" % step), revision - 1)]
            assert [given() for given in watchers] == [[]] * len(watchers)
    watchers.append(watch(machine, Spec(b"k", b"l"), revision))
    assert len(watchers) > 10
    assert all(given() == [[kv.Record(key, b"", 0, revision, 0) for key in KEYS]] for given in watchers)
    assert (machine.is_midway, machine.store.revision, machine.hub.unsynced) == (False, revision + 1, 0)


def test_a_watcher_reads_a_long_revision_in_turns_until_it_is_compacted(machine) -> None:
    machine.apply(2, encoded(DELETIONS["a range"], kv.PutRequest(b"a")))
    stream = machine.hub.open_stream(lambda: None)
    machine.hub.create(stream, Spec(b"k", b"l"), machine.store.revision - 1, progress_notify=False)
    assert [response.created for response in stream.take()] == [True]
    machine.apply(3, encoded(kv.CompactionRequest(machine.store.revision)))
    machine.hub.sync(stream)
    assert [(response.batch, response.compact_revision) for response in stream.take()] == [
        (None, machine.store.revision)
    ]


def test_results_of_slices_are_kept_and_refusals_are_results(machine) -> None:
    put = kv.RequestOp(request_put=kv.PutRequest(b"absent", ignore_value=True))
    refused = kv.TxnRequest([kv.Compare("GREATER", **ALL)], [put])
    named = c.Named(1, 2, 0, c.encode(refused))
    results = machine.apply(2, encoded(refused, named, *[DELETIONS["a named write"]] * 2, named))
    assert isinstance(results[0], KeyNotFound)
    assert results[1] == results[4] == Refusal(KeyNotFound.code, KeyNotFound.message)
    assert results[2] == results[3] == kv.DeleteRangeResponse(machine.store.revision, len(KEYS))


async def test_midway_keys_are_read_as_before_and_leases_and_backups_wait(machine, virtual_time) -> None:
    service = service_of(machine)
    work = machine.start(2, encoded(DELETIONS["a range"]))
    next(work)
    assert (await service.txn(kv.TxnRequest([kv.Compare(key=KEYS[0], version=1)]))).succeeded
    assert (await service.range(kv.RangeRequest(**ALL))).count == len(KEYS)
    backup = download.pieces(service)
    waiting = [
        asyncio.ensure_future(work) for work in (service.lease_time_to_live(LEASE, True), anext(backup))
    ]
    assert not (await asyncio.wait(waiting, timeout=1))[0]
    finished(work)
    assert (await asyncio.gather(*waiting))[0].keys == []
    await backup.aclose()


def test_a_snapshot_may_replace_a_state_that_is_read_and_written_in_slices(machine) -> None:
    chunks = list(machine.snapshot().chunks())
    reading = machine.store.reading(kv.RangeRequest(**ALL))
    given = watch(machine, Spec(b"k", b"l"))
    next(reading)
    next(machine.start(2, encoded(DELETIONS["a range"])))
    machine.restore(chunks)
    while machine.release_some(100):
        pass
    assert (finished(reading).count, machine.is_midway) == (len(KEYS), False)
    machine.apply(2, encoded(DELETIONS["a range"]))
    assert list(map(len, given())) == [len(KEYS)]


async def test_long_reads_take_turns_with_one_slice_in_a_round_of_the_loop(machine) -> None:
    service = service_of(machine)
    rounds = 0
    seen = []

    def work():
        for _ in range(5):
            yield
            seen.append(rounds)

    together = asyncio.gather(*(service.paced(work()) for _ in range(3)))
    while not together.done():
        rounds += 1
        await asyncio.sleep(0)
    assert len(set(seen)) == 15


def test_long_answers_read_as_short_ones_do(machine) -> None:
    found = machine.store.range(kv.RangeRequest(**ALL, limit=10))
    deleted = kv.DeleteRangeResponse(3, 10, found.kvs)
    short = [
        kv.PutResponse(3),
        kv.RangeResponse(3, []),
        kv.DeleteRangeResponse(3),
        kv.TxnResponse(3, False, []),
    ]
    assert not any(map(long_answers.is_long, [*short, kv.TxnResponse(3, True, short)]))
    for answer in (
        found,
        deleted,
        kv.TxnResponse(3, True, [*short, kv.TxnResponse(3, False, [found, deleted])]),
    ):
        assert long_answers.is_long(answer)
        assert b"".join(finished(responses.long_kv(b"head", answer))) == responses.kv(b"head", answer)
        assert b"".join(finished(encode.encode_long_kv(b"{}", answer))) == encode.encode_kv(b"{}", answer)
        packed = b"".join(finished(as_msgpack(answer)))
        assert channel_codec.decode_result(packed) == channel_codec.result(answer)
        for encoding in (partial(responses.long_kv, b""), partial(encode.encode_long_kv, b"{}")):
            assert len(list(encoding(answer))) > 3


async def over_a_channel(cluster, *requests: kv.RangeRequest) -> list:
    """Return the answers in the order in which they come."""
    context = cluster.tls.client_context()
    reader, writer = await asyncio.open_connection("127.0.0.1", cluster.members[0].port, ssl=context)
    writer.write(b"GET / HTTP/1.1\r\nHost: x\r\nUpgrade: %b\r\n\r\n" % channel_frames.PROTOCOL)
    await reader.readuntil(b"\r\n\r\n")
    calls = (channel_codec.encode(kv.RequestOp(request_range=request)) for request in requests)
    writer.write(b"".join(channel_frames.pack(1, channel_frames.CALL, call) for call in calls))
    frames = channel_frames.FrameReader(10_000)
    answers = []
    while len(answers) < len(requests):
        answers += frames.feed(await reader.read(10_000))
    writer.transport.abort()
    return [channel_codec.decode_result(payload) for *_, payload in answers]


async def test_long_answers_and_batches_reach_clients(in_process, tmp_path, tls, monkeypatch) -> None:
    monkeypatch.setattr(watch_session.fragments, "__defaults__", (150,))
    monkeypatch.setattr(watch_session, "WRITE_BYTES", 100)
    monkeypatch.setattr(server, "_WRITE_BYTES", 200)
    monkeypatch.setattr(streams, "_WHOLE_LINE_BYTES", 200)
    monkeypatch.setattr("balsa_base.transport.frames._PIECES_AT_ONCE", 2)
    span = {"key": b("k"), "range_end": b("l")}
    async with running_cluster(tmp_path, tls) as cluster, cluster.client() as client:
        await client.txn([], [PutOp(key, b"v") for key in KEYS], [])
        answer = await ask(cluster, "POST", "/v3/kv/range", message(**span))
        assert [b64decode(kv["key"]) for kv in json.loads(answer.body)["kvs"]] == KEYS
        short, long = await over_a_channel(cluster, kv.RangeRequest(**ALL), kv.RangeRequest(KEYS[0]))
        assert ([kv.key for kv in long.kvs], short.count) == (KEYS, 1)
        peer = await Peer.connect(cluster.members[0].port, tls.client_context())
        deleted = await peer.call("DeleteRange", **ALL, prev_kv=True)
        assert [kv.key for kv in deleted.prev_kvs] == KEYS
        for fragment in (False, True):
            options = {"start_revision": deleted.header.revision, "fragment": fragment}
            stream = peer.open("Watch", framed(pb.WatchRequest(create_request={**ALL, **options})))
            lines = (await connect(cluster)).open_stream(
                "/v3/watch", message(create_request={**span, **options}), b"", keep_sending=True
            )
            await peer.read(stream), await next_result(lines)
            parts = []
            results = []
            while not parts or parts[-1].fragment:
                parts.append(pb.WatchResponse.FromString(await peer.read(stream)))
            while not results or results[-1].get("fragment"):
                results.append(await next_result(lines))
            lines.close()
            assert [event.kv.key for part in parts for event in part.events] == KEYS
            assert [b64decode(event["kv"]["key"]) for result in results for event in result["events"]] == KEYS
            assert (len(parts) > 1, len(results) > 1) == (fragment, fragment)


async def test_the_keys_of_a_lease_are_listed_in_slices(machine) -> None:
    service = service_of(machine)
    rounds = 0
    service.leases.renewed(machine.leases.find(LEASE))
    asking = asyncio.ensure_future(service.lease_time_to_live(LEASE, True))
    while not asking.done():
        rounds += 1
        await asyncio.sleep(0)
    assert asking.result().keys == KEYS
    assert rounds > len(KEYS) // slices.SLICE_KEYS


def test_no_slice_of_the_end_of_a_lease_walks_all_its_keys(machine) -> None:
    class Counted(set):
        walked = 0

        def __iter__(self):
            for key in super().__iter__():
                self.walked += 1
                yield key

    keys = machine.leases.find(LEASE).keys = Counted(KEYS)
    next(work := machine.start(2, encoded(DELETIONS["a lease"])))
    assert keys.walked <= slices.SLICE_KEYS
    finished(work)
    assert len(machine.store.index) == 0


def test_a_request_that_is_refused_in_a_later_slice_is_timed_as_a_failure(machine) -> None:
    machine.apply_times = Mock()
    put = kv.RequestOp(request_put=kv.PutRequest(b"absent", ignore_value=True))
    machine.apply(2, encoded(kv.TxnRequest([kv.Compare("GREATER", **ALL)], [put])))
    assert [call.args[:2] for call in machine.apply_times.observe.call_args_list] == [(kv.TxnRequest, False)]
