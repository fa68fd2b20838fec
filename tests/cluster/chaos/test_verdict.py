"""From what was seen to the verdict and the report."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from cluster.chaos import report
from cluster.chaos.history import Violation, judged
from cluster.chaos.linearizability import Do, Operation
from cluster.chaos.outcome import Blow, Mark, Outcome, Record, Round

PUT = Operation("a", 0, success=[Do("put", b"k", b"1")], returned=1, succeeded=True, results=[None], hint=5)
STALE = Operation("b", 2, success=[Do("get", b"k")], returned=3, succeeded=True, results=[None], hint=4)
SHOWN, LATER = (SimpleNamespace(key=b"k", value=b"1", mod_revision=each, version=1) for each in (5, 6))


def outcome_of(tries: str, tolerate_s: float | None, text: str = "web") -> Outcome:
    """One try a second; x fails."""
    record = Record(text, tolerate_s)
    for at_s, letter in enumerate(tries):
        record.note(at_s, at_s + 0.1, text * (letter == "x"))
    round_ = Round(1, 0, blows=[Blow(text, [text], False, 1, 2)], remarks=[text])
    outcome = Outcome(1, 0, len(tries), text, [round_], [record], [Mark(1, "pods", text, True)])
    outcome.close(round_, len(tries))
    return outcome


@pytest.mark.parametrize(
    ("tries", "tolerate_s", "status"),
    [("....", 0, 0), (".x..", 0, 1), (".xx.", 2, 0), (".x.x.x.", 2, 1), (".xxx", 2, 1), (".xxx.", None, 0)],
)
def test_failures_of_a_round_add_up(tries: str, tolerate_s: float | None, status: int) -> None:
    assert outcome_of(tries, tolerate_s).status == status


def test_text_stays_text_in_the_report() -> None:
    page = report.page(outcome_of(".x.", 0, '" onclick="x"><img src=x>'))
    assert "&lt;img src=x&gt;" in page
    assert "<img" not in page
    assert 'onclick="' not in page


def test_a_good_history_passes() -> None:
    assert judged([PUT], [[SHOWN], [SHOWN]]).changes == 1


@pytest.mark.parametrize(
    ("history", "shown", "said"),
    [
        ([PUT, STALE], [[SHOWN]], "not linearizable"),
        ([PUT], [[]], "never shown"),
        ([PUT], [[SHOWN], []], "different changes"),
        ([PUT], [[SHOWN, SHOWN]], "twice"),
        ([PUT], [[LATER, SHOWN]], "after revision 6"),
    ],
)
def test_a_broken_promise_is_named(history: list[Operation], shown: list[list], said: str) -> None:
    with pytest.raises(Violation, match=said):
        judged(history, shown)
