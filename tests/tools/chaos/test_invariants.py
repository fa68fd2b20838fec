"""What `balsa chaos --observe` concludes from the answers of an invariant."""

import asyncio
import time
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

from balsa_tools.chaos.faults import plan as plans
from balsa_tools.chaos.observation import invariants
from balsa_tools.chaos.probes import probes
from balsa_tools.chaos.results.outcome import Outcome
from balsa_tools.chaos.syntax import checks


def judged(outcome):
    return [(verdict.result, verdict.sentence) for verdict in outcome.invariants()]


@pytest.fixture
def observe(virtual_time, monkeypatch):
    """Observe for as many seconds as `answers` has letters: t for true, f for false, and - for no answer."""

    def run(answers, options=""):
        async def probe():
            answer = answers[int(virtual_time.elapsed_s)]
            if answer == "-":
                raise ConnectionRefusedError("refused")
            return "it is negative" if answer == "f" else ""

        async def watch():
            async with invariants.watched(cluster, plan, outcome, lambda: virtual_time.elapsed_s):
                await asyncio.sleep(len(answers) - 0.5)
            return outcome

        monkeypatch.setattr(probes, "without_api", lambda *_: nullcontext(probe))
        check = checks.parse_invariant(f"shop.py:stock name=stock every=1s {options}")
        plan = replace(plans.of(plans.Settings({"seed": "1"}, {})), checks=(check,))
        cluster = SimpleNamespace(spec=SimpleNamespace(is_store_only=True))
        outcome = Outcome(1, time.time())
        return asyncio.run(watch())

    return run


@pytest.mark.parametrize(("answers", "options"), [("ttt", ""), ("t------t", ""), ("t--t--t", "tolerate=3s")])
def test_an_invariant_holds_through_a_tolerated_silence(observe, answers, options):
    outcome = observe(answers, options)
    assert (outcome.violations, outcome.doubts) == ([], [])
    assert [verdict.result for verdict in outcome.invariants()] == ["held"]


@pytest.mark.parametrize("answers", ["tftft", "tf-"])
def test_a_false_invariant_is_reported_once(observe, answers):
    outcome = observe(answers)
    assert judged(outcome) == [("failed", "The invariant stock was false: it is negative.")]
    assert (len(outcome.violations), outcome.doubts) == (1, [])


def test_a_silence_that_is_not_tolerated_is_a_violation(observe):
    outcome = observe("t----t", "tolerate=3s")
    assert judged(outcome) == [("failed", "The invariant stock had no answer for 4.0 s; 3 s are tolerated.")]
    assert (len(outcome.violations), outcome.doubts) == (1, [])


def test_no_answer_at_the_end_is_inconclusive(observe):
    outcome = observe("tt-")
    assert judged(outcome) == [("unproven", "The invariant stock had no answer at the end.")]
    assert outcome.status == 3
