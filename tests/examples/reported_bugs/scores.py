"""Judges what `balsa chaos --app` has said of an entry."""

from enum import Enum
from fnmatch import fnmatchcase

import msgspec

from balsa_tools.chaos.results.verdicts import Result
from tests.examples.reported_bugs.entries import Entry


class Verdict(msgspec.Struct, frozen=True):
    result: Result
    text: str
    fault: str | None = None
    label: str | None = None

    @property
    def kind(self) -> str:
        """Return the fault without its target and options."""
        return (self.fault or "").partition(" ")[0]


class Report(msgspec.Struct, frozen=True):
    verdicts: list[Verdict]


class Score(Enum):
    FOUND = "found"
    # A fault that shows the bug was undecided, or none of them was tried.
    MISSED = "missed ?"
    # All faults that show the bug have passed, as far as they were tried.
    FALSE_PASS = "FALSE ✓"
    NO_REPORT = "no report"


class Failures(msgspec.Struct):
    """The ✗ of one run, by what explains them."""

    this_bug: list[Verdict] = []
    other_bugs: list[Verdict] = []
    unconfirmed: list[Verdict] = []


def failures(entry: Entry, release: str, report: Report) -> Failures:
    known = {fault for bug in entry.other_bugs if release in bug.releases for fault in bug.faults}
    found = Failures()
    for verdict in report.verdicts:
        if verdict.result is not Result.FAILED:
            continue
        if any(verdict.kind == fault or fnmatchcase(verdict.label or "", fault) for fault in known):
            found.other_bugs.append(verdict)
        elif verdict.kind in entry.found_by:
            found.this_bug.append(verdict)
        else:
            found.unconfirmed.append(verdict)
    return found


def score(entry: Entry, report: Report | None) -> Score:
    """Score a run on the buggy release."""
    if report is None:
        return Score.NO_REPORT
    if failures(entry, entry.buggy, report).this_bug:
        return Score.FOUND
    results = {verdict.result for verdict in report.verdicts if verdict.kind in entry.found_by}
    return Score.FALSE_PASS if results and results <= {Result.HELD, Result.TOLERATED} else Score.MISSED
