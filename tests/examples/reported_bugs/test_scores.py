"""The gallery's declarations are complete, and its scores tell a miss from a false pass."""

import runpy

import pytest

from balsa_tools.chaos.results.verdicts import Result
from tests.examples.reported_bugs import entries, scores
from tests.examples.reported_bugs.scores import Report, Score, Verdict


def report(results: dict[str, Result]) -> Report:
    return Report([Verdict(result, "", fault) for fault, result in results.items()])


@pytest.mark.parametrize("name", entries.names())
def test_each_bug_has_a_confirmation(name):
    entry = entries.load(name)
    functions = {"shows_bug", *(bug.confirmed_by for bug in entry.other_bugs)}
    assert functions <= runpy.run_path(entry.folder / "confirm.py").keys()


@pytest.mark.parametrize(
    ("results", "expected"),
    [
        ({"expire-lease": Result.FAILED, "client-cut": Result.HELD}, Score.FOUND),
        ({"expire-lease": Result.UNPROVEN, "client-cut": Result.HELD}, Score.MISSED),
        ({"lose-reply": Result.HELD}, Score.MISSED),
        ({"expire-lease": Result.HELD, "lose-reply": Result.FAILED}, Score.FALSE_PASS),
    ],
)
def test_only_the_faults_of_the_bug_decide_the_score(results, expected):
    assert scores.score(entries.load("kitex-lost-lease"), report(results)) is expected


def test_another_bug_explains_a_failure_only_in_its_own_releases():
    entry = entries.load("kitex-lost-lease")
    outage = report({"client-cut for=2m": Result.FAILED})
    assert scores.failures(entry, entry.fixed, outage).other_bugs == outage.verdicts
    assert scores.failures(entry, entry.buggy, outage).this_bug == outage.verdicts
