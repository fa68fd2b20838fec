"""A program has to learn of every change, by a watch or by reading again."""

import pytest

from balsa_tools.chaos.application import watches
from balsa_tools.chaos.results.verdicts import FAILED, HELD, UNPROVEN
from tests.tools.chaos.application.script import Script

STEPS = {
    "list": lambda script: script.get("/cfg/"),
    "change": lambda script: script.change("/cfg/a", "x"),
    "other": lambda script: script.change("/other", "x"),
    "watch-now": lambda script: script.watch("/cfg/"),
    "watch-next": lambda script: script.watch("/cfg/", script.history.revision + 1),
    "watch-old": lambda script: script.watch("/cfg/", 2),
    "watch-3": lambda script: script.watch("/cfg/", 3),
    "refused": lambda script: script.end(script.watch("/cfg/", 2, outcome="compacted"), "compacted"),
    "break": lambda script: script.end(watches.all_of(script.requests)[0].creation, revision=1),
}


def played(steps):
    script = Script()
    for step in steps.split():
        STEPS[step](script)
    return script, watches.all_of(script.requests)[0]


@pytest.mark.parametrize(
    ("steps", "result"),
    [
        ("list change watch-now", FAILED),
        ("list change watch-next", FAILED),
        ("list change watch-old", HELD),
        ("list change watch-now list", HELD),
        ("change watch-now list", HELD),
        ("list other watch-now", UNPROVEN),
    ],
)
def test_the_start_of_a_watch(steps, result):
    script, watch = played(steps)
    assert watches.judge_start(watch, script.requests, script.history).result == result


@pytest.mark.parametrize(
    ("steps", "result", "words"),
    [
        ("list watch-old change break refused", FAILED, "neither listed nor watched again"),
        ("list watch-old change break refused refused", FAILED, "2 times for a compacted revision"),
        ("list watch-old change other break refused watch-3", FAILED, "missed the change of /cfg/a at rev 2"),
        ("list watch-old change break watch-now", FAILED, "was broken"),
        ("list watch-old change break refused list change", FAILED, "did not watch again"),
        ("list watch-old change break refused list", UNPROVEN, "has not watched again"),
        ("list watch-old other break refused watch-now", UNPROVEN, "without listing the keys again"),
        ("watch-old change break refused watch-now", UNPROVEN, "missed"),
        ("list watch-old change break refused list watch-next", HELD, "listed"),
        ("list watch-old change break watch-old", HELD, "without a gap"),
        ("list watch-old other break watch-now", HELD, "without a gap"),
    ],
)
def test_the_end_of_a_watch(steps, result, words):
    script, watch = played(steps)
    judgement = watches.judge_break(watch, script.requests, script.history, script.history.revision)
    assert judgement.result == result
    assert words in judgement.text
