"""Two transports and their connection, in virtual time: who dials, what arrives when, and what is counted."""

import asyncio
from dataclasses import replace

import pytest
from prometheus_client.core import HistogramMetricFamily

from balsa_base.program import faults
from balsa_store.data_version import LATEST_VERSION, PROTOCOL_VERSION
from balsa_store.raft.codec import encode
from balsa_store.raft.interface import Member
from balsa_store.raft.network import late, transport
from balsa_store.raft.network.greeting import Verdict
from tests.store.raft.peer_transport_support import CLUSTER, Pair, contexts, stale

pytestmark = pytest.mark.usefixtures("virtual_time")


@pytest.fixture
async def pair(tls, virtual_time, monkeypatch):
    monkeypatch.setattr(faults, "now", faults.Faults())
    pair = Pair(tls)
    yield pair
    for side in (pair.low, pair.high):
        await side.transport.stop()


async def test_one_connection_carries_both_directions_and_stays(pair) -> None:
    low = pair.low
    high = pair.high
    assert (low.transport.common_version(), low.transport.send(2000, stale(0))) == (PROTOCOL_VERSION, False)
    await pair.start()
    same = stale(1)
    assert all(low.transport.send(2000, message) for message in (same, same, stale(2)))
    assert high.transport.send(1000, stale(3))
    await asyncio.sleep(21)
    assert (low.heard, high.heard) == (["+2000", 3], ["+1000", 1, 1, 2])
    assert low.transport.common_version() == LATEST_VERSION
    (stats,) = low.transport.stats.values()
    assert (stats.sent_bytes, stats.failures) == (3 * len(encode(same)), 1)
    stats.round_trips.add_to(family := HistogramMetricFamily("trips", ""))
    assert [round(sample.value, 3) for sample in family.samples[-2:]] == [2, 0]  # their count and sum


async def test_the_smaller_id_dials_each_of_the_urls_in_turn(pair) -> None:
    urls = ("https://127.0.0.1:1", "https://127.0.0.1:2", *pair.members[2000].peer_urls)
    pair.low.transport.set_members(pair.members | {2000: replace(pair.members[2000], peer_urls=urls)})
    await pair.start()
    await asyncio.sleep(0.15)
    assert pair.low.heard == []
    await asyncio.sleep(0.1)
    assert pair.low.heard == ["+2000"]


async def test_the_larger_id_dials_after_a_second_of_silence(pair) -> None:
    unreachable = replace(pair.members[2000], peer_urls=("https://127.0.0.1:1",))
    pair.low.transport.set_members(pair.members | {2000: unreachable})
    await pair.start()
    await asyncio.sleep(0.95)
    assert pair.high.heard == []
    await asyncio.sleep(0.1)
    assert pair.high.heard == ["+1000"]


@pytest.mark.parametrize(
    "changes",
    [
        *({"version": version} for version in (PROTOCOL_VERSION - 1, LATEST_VERSION + 1)),
        *({"cluster_id": cluster_id} for cluster_id in (CLUSTER - 1, CLUSTER + 1)),
        *({"member_id": member_id} for member_id in (2000, 3000, 4000)),
    ],
    ids=str,
)
async def test_who_is_not_the_member_of_its_certificate_is_not_heard(pair, changes) -> None:
    others = {
        3000: Member(3000, "m3", ("https://127.0.0.1:1",), ()),
        4000: Member(4000, "", ("https://127.0.0.1:2",), ()),
    }
    pair.high.transport.set_members(pair.members | others)
    pair.low.changes = changes
    await pair.start()
    assert pair.high.heard == []


@pytest.mark.parametrize("verdict", [Verdict.LATER, Verdict.FORGOTTEN, Verdict.REMOVED])
async def test_both_sides_must_agree(pair, verdict) -> None:
    pair.high.verdict = verdict
    await pair.start()
    assert pair.low.heard == pair.high.heard == []
    pair.high.verdict = Verdict.KNOWN
    await asyncio.sleep(0.1)
    assert (pair.low.heard, pair.high.heard) == (["+2000"], ["+1000"])


async def test_a_connection_waits_until_both_take_part(pair) -> None:
    pair.high.takes_part = False
    await pair.start()
    await asyncio.sleep(10)
    assert pair.low.heard == pair.high.heard == []
    pair.high.takes_part = True
    pair.high.on_founded()
    await asyncio.sleep(0.01)
    assert (pair.low.heard, pair.high.heard) == (["+2000"], ["+1000"])


@pytest.mark.parametrize(("data_id", "heard"), [(0, []), (5, []), (6, ["-2000"]), (None, ["-2000"])])
async def test_a_member_that_is_removed_or_has_other_data_is_hung_up_on(pair, data_id, heard) -> None:
    await pair.start()
    other = {} if data_id is None else {2000: replace(pair.members[2000], data_id=data_id)}
    pair.low.transport.set_members({1000: pair.members[1000]} | other)
    await asyncio.sleep(0.01)
    assert pair.low.heard[1:] == heard


async def test_a_peer_that_does_not_read_loses_its_connection(pair) -> None:
    await pair.start()

    def chunk(size: int) -> dict:
        fields = {
            "type": "snapshot_chunk",
            "term": 1,
            "index": 1,
            "index_term": 1,
            "offset": 0,
            "last": False,
        }
        overhead = len(encode(fields | {"data": bytes(500)})) - 4 - 500
        return fields | {"data": bytes(size - overhead)}

    assert [pair.low.transport.send(2000, chunk(size)) for size in (1000, 1001)] == [True, False]
    await asyncio.sleep(0.2)
    assert (pair.low.heard, pair.low.transport.stats[2000].failures) == (["+2000", "-2000", "+2000"], 1)


async def test_strangers_are_bounded_in_number_and_in_time(pair, tls, monkeypatch) -> None:
    monkeypatch.setattr(transport, "MAX_STRANGERS", 2)
    await pair.start()
    address = transport.address(pair.members[2000].peer_urls[0])
    context = contexts(tls, "m3")[1]
    silent = [await asyncio.open_connection(*address, ssl=context) for _ in range(3)]
    ends = [asyncio.create_task(reader.read()) for reader, _ in silent]
    await asyncio.sleep(4.9)
    assert [end.done() for end in ends] == [False, False, True]
    await asyncio.sleep(0.2)
    assert all(end.done() for end in ends)
    assert pair.high.heard == ["+1000"]
    for _, writer in silent:
        writer.close()


async def test_a_partition_loses_messages_and_keeps_the_connection(pair) -> None:
    await pair.start()
    low = pair.low
    high = pair.high
    for term, change in enumerate((lambda: low.transport.faults.cut(["m2"]), low.transport.faults.heal)):
        change()
        assert low.transport.send(2000, stale(term))
        assert high.transport.send(1000, stale(term))
        await asyncio.sleep(0.01)
    assert (low.heard, high.heard) == (["+2000", 1], ["+1000", 1])


@pytest.mark.parametrize(("cut", "heard"), [("m2", []), ("m1", []), ("m3", [1])])
async def test_a_cut_link_loses_only_its_own_messages(pair, cut: str, heard: list[int]) -> None:
    """Both members obey the same faults here: the sender drops what is for m2, the receiver what is from m1."""
    await pair.start()
    faults.now = faults.Faults(cut_peers=[cut])
    pair.low.transport.send(2000, stale(1))
    await asyncio.sleep(0.01)
    assert pair.high.heard[1:] == heard


async def test_a_slow_network_keeps_the_order(pair, caplog) -> None:
    await pair.start()
    seen = []
    for term, fault in enumerate(({"delay_s": 3}, {"delay_s": 3}, {"deaf": True}, {"mute": True}, {}, {})):
        faults.now = faults.Faults(**{"delay_s": 0.01} | fault)
        pair.low.transport.send(2000, stale(term))
        await asyncio.sleep(0.9)
        seen.append(pair.high.heard[1:])
    assert seen == [[], [], [], [0], [0, 1, 4], [0, 1, 4, 5]]
    assert [record for record in caplog.records if record.levelname != "INFO"] == []


async def test_a_delayed_message_arrives_when_the_fault_ends(pair) -> None:
    await pair.start()
    faults.now = faults.Faults(delay_s=60)
    pair.low.transport.send(2000, stale(1))
    await asyncio.sleep(2)
    before = list(pair.high.heard)
    faults.now = faults.Faults()
    await asyncio.sleep(0.1)
    assert len(pair.high.heard) == len(before) + 1


async def test_no_message_overtakes_a_delayed_one_when_the_fault_ends(pair) -> None:
    await pair.start()
    faults.now = faults.Faults(delay_s=60)
    pair.low.transport.send(2000, stale(1))
    await asyncio.sleep(faults.CUT_INTERVAL_S / 5)
    faults.now = faults.Faults()
    pair.low.transport.send(2000, stale(2))
    await asyncio.sleep(1)
    assert pair.high.heard[1:] == [1, 2]


async def test_too_many_delayed_messages_end_the_connection(pair, monkeypatch) -> None:
    monkeypatch.setattr(late, "MAX_WAITING", 2)
    await pair.start()
    faults.now = faults.Faults(delay_s=1)
    for expected in (["+1000"], ["+1000"], ["+1000", "-1000"]):
        pair.low.transport.send(2000, stale(1))
        await asyncio.sleep(0.01)
        assert pair.high.heard == expected
    await asyncio.sleep(2)
    assert pair.high.heard == ["+1000", "-1000", "+1000"]


@pytest.mark.parametrize("url", ["https://host", "https://:2380"])
def test_a_url_needs_host_and_port(url: str) -> None:
    with pytest.raises(ValueError, match="is not a URL with host and port"):
        transport.address(url)


async def test_a_member_with_new_urls_is_dialled_there_and_dials_itself_a_second_after_the_loss(pair) -> None:
    await pair.start()
    await asyncio.sleep(1.8)
    moved = replace(pair.members[2000], peer_urls=("https://127.0.0.1:1",))
    pair.low.transport.set_members(pair.members | {2000: moved})
    await asyncio.sleep(0.9)
    assert pair.high.heard == ["+1000", "-1000"]
    await asyncio.sleep(0.2)
    assert pair.high.heard == ["+1000", "-1000", "+1000"]


async def test_what_was_sent_before_a_stop_arrives_and_no_timer_is_left(pair) -> None:
    await pair.high.transport.stop()
    await pair.start()
    high = pair.high.transport
    high._outbox_bytes = 2**22
    high.send(1000, {"type": "propose_change", "term": 1, "session": 1, "number": 1, "change": bytes(2**20)})
    high.send(1000, stale(2))
    await asyncio.wait_for(high.stop(), 0.5)
    await asyncio.sleep(0.01)
    assert (pair.low.heard, high._pinging.cancelled()) == (["+2000", 1, 2, "-2000"], True)


@pytest.mark.parametrize("malformed", ["https://127.0.0.1", "https://127.0.0.1:99999"])
async def test_a_malformed_url_does_not_keep_the_next_from_being_dialled(pair, malformed: str) -> None:
    urls = (malformed, *pair.members[2000].peer_urls)
    pair.low.transport.set_members(pair.members | {2000: replace(pair.members[2000], peer_urls=urls)})
    await pair.start()
    await asyncio.sleep(2 * transport.REDIAL_S)
    assert pair.low.heard == ["+2000"]


async def test_a_member_that_has_never_started_needs_no_name_in_its_certificate(pair, monkeypatch) -> None:
    common_name = transport.common_name
    monkeypatch.setattr(transport, "common_name", lambda link: common_name(link).replace("m2", ""))
    pair.low.transport.set_members(pair.members | {2000: replace(pair.high.member, name="")})
    await pair.start()
    assert pair.low.heard == ["+2000"]
