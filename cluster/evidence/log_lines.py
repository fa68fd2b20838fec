"""Compares what a workload logs now with what it logged while it worked. Pure.

Lines are compared by their *shape*: their words, without those that have digits, such as times, addresses and IDs.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import NamedTuple

_ERROR = re.compile(
    r"(?i:err(or|no|\b)|exception|fail|fatal|panic|emerg|crit\b|denied|refused|forbidden|unauthori|invalid|unable"
    r"|cannot|can't|could not|couldn't|not found|no such|timed? ?out|unreachable|unavailable|too many|reset by)"
    r"|^[EF]\d{4} |\bE[A-Z]{5,}\b"
)
_BAD_STATUS = re.compile(r'(?:" |(?i:status|code)\W{1,3})([45]\d\d)\b')
_FRAME = re.compile(
    r"\s{2,}|\t|\W*$|Traceback \(|goroutine \d|During handling|The above exception|Exception occurred"
)
_LEAST_REGULAR = 5  # lines of one shape, over at least _REGULAR_SPAN_S
_REGULAR_SPAN_S, _SILENT_GAPS = 2.0, 4


class Logged(NamedTuple):
    at_s: float
    pod: str
    text: str


class Quote(NamedTuple):
    """The latest line of a shape, and how often that has come."""

    line: Logged
    times: int
    is_new: bool
    weight: int  # 2 for an error in words, 1 for a status of HTTP that is one, and else 0


def shape(text: str) -> str:
    # A bad status is marked, so that it keeps its place among the words.
    marked = _BAD_STATUS.sub(lambda found: f"{found[0]}\0", text)
    return " ".join(re.findall(r"\b[^\W\d]+\b|\d{3}(?=\0)", marked))


def telling(now: Sequence[Logged], before: Sequence[Logged]) -> list[Quote]:
    """Return a quote for each shape of `now`: new ones before known ones, errors first, and then the latest."""
    known = {shape(each.text) for each in before}
    found = [
        Quote(lines[-1], len(lines), bool(known) and key not in known, _weight(lines[-1].text))
        for key, lines in _by_shape(now).items()
    ]
    return sorted(
        found, key=lambda it: (it.is_new and it.weight, it.weight, it.is_new, it.line.at_s), reverse=True
    )


def stopped(lines: Sequence[Logged], fault_s: float, back_s: float, now_s: float) -> Quote | None:
    """Find a line that came regularly up to a fault, and is overdue since that has ended at `back_s`."""
    for own in _by_shape(lines).values():
        moments_s = [each.at_s for each in own if each.at_s < fault_s]
        if len(moments_s) < _LEAST_REGULAR or own[-1].at_s > back_s or _weight(own[-1].text):
            continue
        gap_s = sorted(later - earlier for earlier, later in pairwise(moments_s))[-2]
        was_regular = moments_s[-1] - moments_s[0] >= _REGULAR_SPAN_S and fault_s - moments_s[-1] <= 2 * gap_s
        if was_regular and now_s - back_s > _SILENT_GAPS * gap_s:
            return Quote(own[-1], len(moments_s), False, 0)
    return None


def _by_shape(lines: Iterable[Logged]) -> dict[str, list[Logged]]:
    found = defaultdict(list)
    for each in sorted(lines, key=lambda line: line.at_s):
        if not _FRAME.match(each.text):
            found[shape(each.text)].append(each)
    return found


def _weight(text: str) -> int:
    return 2 if _ERROR.search(text) else int(bool(_BAD_STATUS.search(text)))
