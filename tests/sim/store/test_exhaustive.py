"""The part of the exhaustive search that fits into a minute, and the defects that it must find."""

import re
from pathlib import Path

import pytest

from tests.sim.store import mutations
from tests.sim.store.exhaustive import rules
from tests.sim.store.exhaustive.machine import View
from tests.sim.store.exhaustive.search import Search
from tests.sim.store.exhaustive.starts import STARTS
from tests.sim.store.invariants import Violation

STATES = 4000
DEFECTS = {defect: name for name, start in STARTS.items() for defect in start.finds.split()}


@pytest.mark.slow
@pytest.mark.parametrize("start", STARTS)
def test_the_sound_code_has_no_violation(start):
    found = Search(STARTS[start]).run(STATES)
    assert (found.violation, found.states > 500) == ("", True), "\n".join(found.trace)


@pytest.mark.slow
@pytest.mark.parametrize("defect", DEFECTS)
def test_a_rule_finds_each_defect(defect):
    with mutations.applied(defect):
        found = Search(STARTS[DEFECTS[defect]]).run(STATES)
    assert re.match(r"[a-z -]+: ", found.violation), "a crash of the planted code does not count"
    assert len(found.trace) == found.depth + 1


def test_each_departure_names_defects_that_the_search_finds():
    page = (Path(__file__).parents[3] / "docs/maintainers/raft-safety.md").read_text()
    named = [
        set(re.findall(r"`([a-z-]+)`", each.partition("Without")[2]))
        for each in page.split("\n## ")[3].split("\n### ")[1:]
    ]
    assert all(each and each <= DEFECTS.keys() for each in named)
    assert mutations.CONDITIONS.keys() <= set().union(*named)


@pytest.mark.parametrize(
    ("changes", "rule"),
    [
        ({"log": ()}, "leader append-only"),
        ({"is_leader": False, "log": ((2, 1, b"other"),)}, "log matching"),
        ({"commands": (b"a", b"a")}, "at most once"),
    ],
)
def test_the_rules_that_no_defect_reaches_first(changes, rule):
    before = View(1, True, 1, ((2, 1, b"a"),), 1, ())
    with pytest.raises(Violation, match=rule):
        rules.check(rules.History(), "A", before, {"A": before._replace(**changes), "B": before}, ())
