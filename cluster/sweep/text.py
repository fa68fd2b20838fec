"""The outcome of a sweep for a terminal. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator
from textwrap import indent

from cluster.sweep.outcome import Finding, Outcome

SHOWN_DIFFERENCES, SHOWN_WRITES, SHOWN_LOG_LINES = 5, 12, 10
_CONTROLS = re.compile(r"\x1b\[[0-9;]*m|[\x00-\x08\x0b-\x1f\x7f-\x9f]")


def lines(outcome: Outcome) -> Iterator[str]:
    """Findings with the same differences as an earlier one get two lines."""
    yield outcome.headline
    seen: set[frozenset[object]] = set()
    for finding in outcome.findings:
        yield printable(f"✗ {finding.headline}")
        if (differences := frozenset(finding.differences)) not in seen:
            seen.add(differences)
            yield indent(details(finding, SHOWN_WRITES, SHOWN_LOG_LINES), "  ")
        yield f"  again: {finding.replay}"
    yield from (f"! {each}" for each in outcome.remarks())


def details(finding: Finding, most_writes: int = 0, most_log_lines: int = 0) -> str:
    more = [f"and {each.text}" for each in finding.differences[1:]]
    if len(more) > SHOWN_DIFFERENCES:
        more[SHOWN_DIFFERENCES:] = [f"and {len(more) - SHOWN_DIFFERENCES} more"]
    log = finding.log.splitlines()[-most_log_lines:]
    return printable(
        "\n".join(
            [
                *more,
                f"seen after: {finding.step}",
                "the last writes:",
                *(f"  {each}" for each in finding.writes[-most_writes:]),
                *(["the operator's log:", *(f"  {each}" for each in log)] if log else []),
            ]
        )
    )


def printable(text: str) -> str:
    """An operator's log may hold anything; a terminal would obey it, and XML has no such characters."""
    return _CONTROLS.sub("", text)
