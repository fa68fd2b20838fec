"""What a run prints and keeps: a line for each job, the durations of all tests, and the cause of each failure."""

import shlex
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple
from xml.etree import ElementTree

from tests.gate.jobs import REPORTS
from tests.gate.lanes import Result
from tests.support import failures

_LAST_LINES = 30  # of a job that is no pytest, or in which pytest itself failed
_MOST_NAMED = 8
_LONGEST_MESSAGE = 200


class _Case(NamedTuple):
    seconds: float
    name: str
    outcome: str
    message: str


def line(result: Result) -> str:
    last = result.job.log.read_text(errors="replace").strip().rpartition("\n")[2].strip("= ")
    if result.status not in (0, 1):  # A crash at the exit leaves no other trace.
        last = f"exit status {result.status}: {last}"
    times = f"{result.took_s:4.0f} s, from {result.began_s:4.0f} s"
    return f"{'FAILED' if result.status else 'ok':<6} {result.job.name:<34} {times}  {last[:100]}"


def write_durations(results: Sequence[Result]) -> None:
    jobs = (
        f"{result.took_s:8.1f} s  {result.cpu_s:6.1f} s of CPU time  {result.job.name}" for result in results
    )
    cases = sorted(((case, result.job.name) for result in results for case in _cases(result)), reverse=True)
    tests = (f"{case.seconds:8.2f} s  {job}  {case.name}" for case, job in cases)
    (REPORTS / "durations.txt").write_text("\n".join([*jobs, "", *tests, ""]))


def ending(results: Sequence[Result], took_s: float) -> str:
    """Explain each failed job, and count the jobs and their tests."""
    failed = [result for result in results if result.status]
    outcomes = [case.outcome for result in results for case in _cases(result)]
    counts = {outcome: outcomes.count(outcome) for outcome in ("passed", "failed", "skipped")}
    counts["failed"] = max(counts["failed"], len(failed))
    verdict = f"{len(results) - len(failed)} of {len(results)} jobs passed."
    if failed:
        verdict += f" To repeat the others, pass --only={','.join(result.job.name for result in failed)}"
    return "\n".join(
        [
            *map(_explanation, failed),
            *_failed_tests(failed),
            verdict,
            f"It took {took_s:.0f} s. Logs, JUnit files and durations are in {REPORTS}.",
            ", ".join(f"{count} {outcome}" for outcome, count in counts.items()),
        ]
    )


def _failed_tests(failed: Sequence[Result]) -> list[str]:
    """Name the failed tests once more, because a CI service may keep only the end of the output."""
    lines = [
        f"FAILED {result.job.name}: {case.name}: {' '.join(case.message.split())[:_LONGEST_MESSAGE]}"
        for result in failed
        for case in _cases(result)
        if case.outcome == "failed"
    ]
    return lines[:_MOST_NAMED]


def _explanation(result: Result) -> str:
    log = result.job.log.read_text(errors="replace")
    if failures.HEADING in log:
        lines = log.rpartition(failures.HEADING)[2].splitlines()[1:]
    else:
        lines = [*log.splitlines()[-_LAST_LINES:], f"  repeat: {shlex.join(result.job.command)}"]
    return "\n".join(
        [f"===== {result.job.name} failed with status {result.status} ({result.job.log})", *lines, ""]
    )


def _cases(result: Result) -> Iterator[_Case]:
    with suppress(OSError, ElementTree.ParseError):
        for case in ElementTree.parse(result.job.junit).iter("testcase"):
            parts = {child.tag for child in case}
            outcome = (
                "failed" if parts & {"failure", "error"} else "skipped" if "skipped" in parts else "passed"
            )
            name = f"{case.get('classname')}::{case.get('name')}"
            message = next((child.get("message", "") for child in case), "")
            yield _Case(float(case.get("time", 0)), name, outcome, message)
