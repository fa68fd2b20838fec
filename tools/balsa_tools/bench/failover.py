"""Finds out how a store replaces its leader. Its members' flags have the behaviour, and their logs any stretch."""

import re
from argparse import ArgumentParser
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path

import msgspec

from balsa_base.program import go_flags
from balsa_tools.report.chart import duration

QUICK = "quick"
ETCD = "etcd"
_DEFAULT_TIMEOUT_MS = 1000
_MEANINGS = {
    QUICK: "an election starts as soon as the leader's connections close",
    "timeout": "an election starts only after the timeout, which can be stretched",
    ETCD: "an election starts only after a fixed timeout",
}
# This matches the line in both formats of the log.
_CHANGE = re.compile(r'(\d{4}-[\d:.T-]+Z).*election timeout changed.*timeout_s"?[=:]([\d.]+)')


class Failover(msgspec.Struct, frozen=True):
    """How the store was set to replace a leader that a fault has struck."""

    behaviour: str  # This is a value of a member's `--failover`.
    election_timeout_s: float
    stretched_to_s: float | None = None  # This is the longest timeout of a member, if one had stretched it.


def from_flags(flags: Sequence[str], default: str = QUICK) -> Failover:
    """Return the behaviour of a member that has these flags."""
    parser = ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--failover", default=default)
    parser.add_argument("--election-timeout", type=go_flags.integer, default=_DEFAULT_TIMEOUT_MS)
    known, _ = parser.parse_known_args(flags)
    return Failover(known.failover, known.election_timeout / 1000)


def longest_timeout_s(logs: Iterable[Path], started: float, since: float, until: float) -> float:
    """Return the longest election timeout that a member's logs show between two Unix times, or 0 if it has never
    changed. Lines from before the process `started` are those of an earlier process."""
    changes = sorted(change for log in logs for change in _changes(log) if started <= change[0] <= until)
    earlier = [timeout_s for at, timeout_s in changes if at < since]
    return max([*earlier[-1:], *(timeout_s for at, timeout_s in changes if at >= since)], default=0.0)


def _changes(log: Path) -> Iterator[tuple[float, float]]:
    with suppress(FileNotFoundError), log.open(errors="replace") as lines:  # The log may just be rotated.
        for line in lines:
            if "election timeout changed" in line and (found := _CHANGE.search(line)):
                yield datetime.fromisoformat(found[1]).timestamp(), float(found[2])


def describe(repeats: Sequence[Failover]) -> str:
    """Say which behaviour the repeats of one fault have measured, and whether the timeout was stretched."""
    first = repeats[0]
    stretched_s = [repeat.stretched_to_s for repeat in repeats if repeat.stretched_to_s]
    stretch = "was not stretched"
    if stretched_s:
        how_often = f" in {len(stretched_s)} of {len(repeats)} repeats" if len(repeats) > 1 else ""
        stretch = f"was stretched to {duration(max(stretched_s) * 1e3)}{how_often}"
    meaning = f" ({_MEANINGS[first.behaviour]})" if first.behaviour in _MEANINGS else ""
    timeout = duration(first.election_timeout_s * 1e3)
    return f"failover={first.behaviour}{meaning}; the election timeout of {timeout} {stretch}"
