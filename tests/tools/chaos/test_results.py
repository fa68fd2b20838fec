"""One type of result decides the exit status, and is rendered in each format."""

import re
from dataclasses import replace
from xml.etree import ElementTree

import pytest

from balsa_store.client.request_record import LEASE_EXPIRE, Client, Operation, Request
from balsa_tools.chaos.faults import plan as plans
from balsa_tools.chaos.results import document, junit, report, sequence, terminal
from balsa_tools.chaos.results.outcome import InjectedFault, Outcome, Record, Round
from balsa_tools.chaos.results.verdicts import (
    FAILED,
    HELD,
    UNPROVEN,
    FaultSpan,
    LogLine,
    Omission,
    Topic,
    Verdict,
)
from balsa_tools.chaos.syntax.words import BadPlan
from balsa_tools.commands import chaos_results
from balsa_tools.sweep import outcome as sweep
from balsa_tools.sweep import report as sweep_report

BEGAN = 1_700_000_000.0
FIRST = Client("127.0.0.1:1", program="shop", pid=11, session=10)
SECOND = Client("127.0.0.1:2", program="shop", pid=21, session=20)
PUT = (Operation("put", b"/orders/<1>"),)
BUG = Verdict(
    FAILED,
    "the write was applied twice",
    [
        Request(BEGAN + 2, 0.01, "store-1", FIRST, "Put", PUT, 7, is_answered=False, fault="lose-reply"),
        Request(BEGAN + 3, 0.01, "store-2", SECOND, "Put", PUT, 8),
        Request(BEGAN + 4, 0.0, "store-1", Client(""), LEASE_EXPIRE, revision=9, lease=5),
    ],
    "compare first",
    fault="lose-reply",
    habit="writes /orders/",
    spans=[FaultSpan("lose-reply", BEGAN + 1.5, BEGAN + 2.5)],
    log=[LogLine(BEGAN + 2.1, 1, "retrying <\x1b[31mnow>")],
)
DOUBT = Verdict(
    UNPROVEN, "nothing changed", advice="change a key", fault="compact-watch", habit="watches /a/"
)
PASS = Verdict(HELD, "it resumed", evidence=["its watch delivers"], fault="client-cut", habit="watches /a/")


def run_of_program(*verdicts):
    outcome = Outcome(1, BEGAN, 20, "balsa chaos --app ./shop", is_of_program=True, instances={10: 1, 20: 2})
    outcome.not_tested.append(Omission("partition", "the store has one member", "--stores 3"))
    for number, verdict in enumerate(verdicts):
        outcome.add_trial(verdict, BEGAN + 5 * number, BEGAN + 5 * number + 4.7)
    return outcome


def run_of_plan(rounds):
    outcome = Outcome(1, BEGAN, 30)
    for number in range(1, rounds + 1):
        blow = InjectedFault("kill", [f"store-{number}"], False, number, number)
        outcome.rounds.append(Round(number, number, number + 1, [blow], recovery_s=0.1))
    return outcome


def problems(xml):
    cases = ElementTree.fromstring(xml.encode()).findall("*/testcase")
    return {case.get("name"): child.tag for case in cases for child in case if child.tag != "system-out"}


def test_the_last_lines_list_the_habits_and_what_was_not_tested():
    assert terminal.closing_lines(run_of_program(PASS, DOUBT, BUG)) == [
        "",
        "  ✗ The program writes /orders/",
        "      ✗ lose-reply",
        "  ? The program watches /a/",
        "      ? compact-watch",
        "      ✓ client-cut",
        "  - not tested: partition, because the store has one member. To test it: --stores 3",
        "The program failed 1 of 3 trials. The run had 3 trials in 20 s: 1 ✗, 1 ?, 1 ✓, 1 not tested.",
    ]


def test_json_has_the_requests_as_lines_with_the_advice_last():
    rendered = document.of_run(run_of_program(BUG, DOUBT), "report.html")
    bug, doubt = rendered["verdicts"]
    assert (bug["result"], bug["round"], bug["habit"]) == ("failed", 1, "writes /orders/")
    assert "rev 7  shop (pid 11) at store-1" in bug["seen"][0]
    assert bug["seen"][-1] == "fix: compare first"
    assert doubt["seen"] == ["to decide: change a key"]
    assert rendered["violations"] == ["In round 1, with lose-reply, the write was applied twice."]
    assert rendered["omissions"][0]["flag"] == "--stores 3"


def test_the_report_of_a_program_leads_with_its_bug():
    page = report.page(run_of_program(PASS, BUG)).partition("<body>")[2]
    banner, bug, *_ = page.split("<section")[1:]
    assert "the write was applied twice" in banner
    assert "partition" not in banner
    assert re.findall(r'class="who">(.*?)<', bug) == [
        *("instance 1", "instance 2", "store-1", "store-2"),
        *("fault: lose-reply begins", "lose-reply ends after 1.0 s"),
    ]
    assert bug.count('class="arrow lost"') == 1
    assert "Put /orders/&lt;1&gt;" in bug
    assert "retrying &lt;now&gt;" in bug
    assert "its watch delivers" in page
    assert "--stores 3" in page
    assert "4.7 s" not in page
    assert "not checked" not in page


def test_a_diagram_is_bounded():
    drawn = sequence.drawn([BUG.requests[1]] * 1000, (), {})
    assert drawn.count("arrow call") == sequence.MAX_REQUESTS
    assert "960 more requests" in drawn


def test_a_private_key_in_the_log_is_masked():
    texts = ["-----BEGIN PRIVATE KEY-----", "c2VjcmV0", "-----END PRIVATE KEY-----", "ready"]
    verdict = replace(BUG, log=[LogLine(BEGAN, 1, text) for text in texts])
    shown = "\n".join(line.text for line in chaos_results._with_masked_log(verdict).log)
    assert "c2VjcmV0" not in shown
    assert shown.endswith("ready")


@pytest.mark.parametrize(
    ("verdicts", "usual", "strict"), [([PASS], 0, 0), ([PASS, DOUBT], 0, 3), ([DOUBT, BUG], 1, 1)]
)
def test_proof_can_be_required(verdicts, usual, strict):
    outcome = run_of_program(*verdicts)
    assert outcome.status == usual
    outcome.requires_proof = True
    assert outcome.status == strict
    assert ("Everything held" in outcome.headline) == (verdicts == [PASS])
    assert ("error" in problems(junit.document(outcome)).values()) == (strict == 3)


@pytest.mark.parametrize(("value", "is_required"), [(True, True), ("yes", True), (False, False)])
def test_a_plan_file_can_require_proof_and_the_replay_keeps_that(value, is_required):
    settings = plans.settings_of({"seed": 1, "require-proof": value})
    assert plans.of(settings).requires_proof == is_required
    assert settings.replay(None) == "balsa chaos --seed 1" + " --require-proof" * is_required


def test_requiring_proof_takes_only_true_or_false():
    with pytest.raises(BadPlan, match="require-proof"):
        plans.of(plans.settings_of({"seed": 1, "require-proof": "maybe"}))


def test_a_sweep_can_require_proof():
    trials = [sweep.Trial("kill@1", "killed", sweep.SAME), sweep.Trial("kill@2", "killed", sweep.UNREPEATED)]
    outcome = sweep.Outcome(0, "operator", trials=trials)
    assert outcome.status == 0
    outcome.requires_proof = True
    assert outcome.status == 3
    assert problems(sweep_report.junit(outcome)) == {
        "the sweep proves something": "error",
        "kill@2: killed": "skipped",
    }


def test_a_round_of_a_plan_that_proves_nothing_shows_in_the_headline():
    outcome = run_of_plan(2)
    assert outcome.headline == "Everything held"
    outcome.rounds[1].findings.append(Verdict(UNPROVEN, "nothing called it", round=2))
    assert outcome.headline == "Nothing failed, but 1 fault proved nothing"
    assert "  ? kill store-2  In round 2, nothing called it." in terminal.closing_lines(outcome)


def test_the_wording_does_not_decide_which_round_has_failed():
    outcome = run_of_plan(3)
    outcome.verdicts.append(Verdict(HELD, fault="pod-kill", round=1))
    outcome.violations.append(Verdict(FAILED, "In round 1, as after round 1:", topic=Topic.RECOVERY, round=2))
    outcome.add_doubt("It may have been the machine.", 3)
    assert problems(junit.document(outcome)) == {
        "kill store-2 (round 2)": "failure",
        "kill store-3 (round 3)": "skipped",
    }
    assert "✗ kill store-2" in report.page(outcome).partition(">Verdicts<")[2]


def test_the_terminal_quotes_the_worst_round():
    verdicts = [Verdict(FAILED, f"{length} s", fault="pod-kill", outage_s=length) for length in (6, 9, 7)]
    assert terminal.verdict_lines(verdicts) == ["  ✗ pod-kill  9 s"]


def test_an_invariant_without_an_answer_is_not_shown_as_a_failure():
    outcome = run_of_plan(1)
    outcome.checks.append(record := Record("stock", None, is_invariant=True))
    for at_s, trouble in enumerate(["", "refused", "refused", ""]):
        record.note(at_s, at_s + 0.1, trouble)
    outcome.close(outcome.rounds[0], 4)
    page = report.page(outcome)
    assert "the invariant stock held whenever it got an answer (2 of 4 times)" in page
    assert "stock had no answer for 2.0 s" in page
    assert 'class="band silence"' in page
    assert 'class="band outage"' not in page
