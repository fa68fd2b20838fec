"""What counts as an outage, and how well probes measure one."""

import asyncio

import pytest

from balsa_launcher import outages
from balsa_launcher.errors import ClusterError
from balsa_launcher.health import monitor
from balsa_launcher.health.monitor import CannotProbe, Monitor, Probe
from balsa_launcher.outages import Availability, Span
from tests.support import virtual_time
from tests.support.waiting import eventually


@pytest.mark.parametrize(
    ("successes", "outage"),
    [
        pytest.param([(3, 4)], (1, 4), id="a request that was made during it ends it"),
        pytest.param([(0.9, 4), (4, 5.4)], (1, 5.4), id="a late answer does not"),
        pytest.param([(1.001, 4), (4, 5.4)], (1, 5.4), id="nor that of a single client"),
        pytest.param([(0.9, 4)], (1, 6), id="only late answers"),
        pytest.param([(0.9, 4), (0.9, 4.04), (4, 4.08)], (1, 4), id="a backlog that is served"),
        pytest.param([(0.5, 1.04), (3, 4)], (1.04, 4), id="answers before it began"),
        pytest.param([(3, 7)], (1, 6), id="an answer after the period"),
    ],
)
def test_an_outage(successes, outage):
    found = outages.spans([(-1, -0.5), (0.99, 1), *successes], 0, 6)
    assert outages.longest(found, 0, 6) == outage


def test_only_an_outage_that_began_in_time_is_due_to_a_fault():
    found = [Span(0, 2), Span(3, 9)]
    assert [outages.longest(found, 1, 8, by) for by in (0, 3, 4)] == [(1, 1), (1, 2), (3, 8)]


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"succeeded": 9, "failed": 1}, "no outage; 1 of 10 probes failed"),
        ({"failed": 1, "last_error": "refused"}, "not measured (refused)"),
        ({"succeeded": 1, "refusal": "denied"}, "not measured (denied)"),
        (
            {"succeeded": 2, "outages": [Span(0, 1), Span(2, 5)], "is_out": True},
            "2 outages, 4.0 s in all and 3.0 s at most, and it has not come back; 0 of 2 probes failed",
        ),
    ],
)
def test_the_summary(fields, text):
    assert str(Availability(outages.STORE, **fields)) == f"the store: {text}"


def watch(request, seconds, stall_at_s=1e9, hurry_at_s=1e9, **options):
    """Monitor a service in virtual time. `request` gets the time since the start."""

    async def main():
        loop = asyncio.get_running_loop()
        zero_s = loop.time()

        def clock():
            return (now_s := loop.time() - zero_s) + (2 if now_s > stall_at_s else 0)

        async with Monitor(Probe(outages.STORE, lambda: request(clock()), **options), clock) as watching:
            loop.call_later(hurry_at_s, watching.hurry)
            await asyncio.sleep(seconds)
        return watching.seen

    with asyncio.Runner(loop_factory=virtual_time.VirtualLoop) as runner:
        return runner.run(main())


@pytest.mark.parametrize("length_s", [0.5, 2, 13])
@pytest.mark.parametrize("how", ["refused", "lost", "delayed"])
def test_probes_measure_an_outage_within_a_tenth(length_s, how):
    async def request(now_s):
        if 1 <= now_s < 1 + length_s:
            if how == "refused":
                raise ConnectionRefusedError
            await asyncio.sleep(99 if how == "lost" else 1 + length_s - now_s)

    seen = watch(request, length_s + 5, unexplained_s=0.3)
    assert [outage.length_s for outage in seen.outages] == [pytest.approx(length_s, rel=0.1, abs=0.1)]
    assert (seen.is_out, seen.failed > 0) == (False, how != "delayed" or length_s > 3)


@pytest.mark.parametrize(("hurry_at_s", "count"), [(0.2, 0), (1.1, 1)])
def test_a_short_silence_counts_only_after_something_has_happened(hurry_at_s, count):
    seen = watch(lambda now_s: asyncio.sleep(1.5 - now_s if now_s > 1 else 0), 2, hurry_at_s=hurry_at_s)
    assert len(seen.outages) == count


def test_the_time_between_probes_is_no_outage():
    seen = watch(lambda _: asyncio.sleep(0.01), 9, interval_s=2)
    assert (seen.succeeded, seen.outages) == (5, [])


def test_a_stall_of_the_observer_is_no_outage():
    assert watch(lambda _: asyncio.sleep(0.02), 2, stall_at_s=1.01).outages == []


def test_an_outage_that_lasts_is_told_and_its_probes_are_bounded():
    sent = []
    seen = watch(lambda now_s: asyncio.sleep(99, sent.append(now_s)), 2, max_pending=3)
    assert (seen.is_out, seen.outages, len(sent)) == (True, [pytest.approx((0, 2), abs=0.01)], 3)


def test_the_longest_outages_are_kept(monkeypatch):
    monkeypatch.setattr(monitor, "_MAX_OUTAGES", 2)

    async def request(now_s):
        if int(now_s) in (1, 2, 4, 6):
            raise ConnectionRefusedError

    assert [round(outage.from_s) for outage in watch(request, 8, unexplained_s=0.3).outages] == [1, 6]


async def test_the_silence_after_a_crashed_probe_is_no_outage():
    now_s = 0.0
    with pytest.raises(ClusterError, match="has crashed"):  # noqa: PT012
        async with Monitor(Probe(outages.STORE, lambda: 1 / 0), lambda: now_s) as watching:
            await eventually(lambda: watching.seen.refusal)
            now_s = 10.0
            lasting = watching.outages()
    assert lasting == []


def test_a_refused_probe_is_no_outage_and_a_crashed_one_is_an_error():
    async def refuse(_):
        raise CannotProbe("denied")

    assert watch(refuse, 2) == Availability(outages.STORE, refusal="denied")
    with pytest.raises(ClusterError, match="the probe of the store has crashed"):
        watch(lambda _: 1 / 0, 1)
