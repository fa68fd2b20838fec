"""The one type of result, for plans, workloads, `--app` and `balsa test-operator`. Pure.

Code branches on `Verdict.result`, `topic` and `round`. The texts are only for people, and nothing parses them.
"""

from collections.abc import Iterable, Sequence
from dataclasses import KW_ONLY, dataclass
from enum import StrEnum
from typing import NamedTuple

from balsa_launcher.wording import counted
from balsa_store.client import request_text
from balsa_store.client.request_record import Request
from balsa_tools.chaos.consistency.records import Violation
from balsa_tools.evidence.log_lines import Sighting

_INSTANT_S = 0.05


class Result(StrEnum):
    """The worst comes first. The values are those of the JSON output."""

    FAILED = "failed"
    UNPROVEN = "unproven"
    TOLERATED = "tolerated"
    HELD = "held"

    @property
    def sign(self) -> str:
        return "✗?~✓"[self.rank]

    @property
    def rank(self) -> int:
        return list(Result).index(self)


FAILED = Result.FAILED
UNPROVEN = Result.UNPROVEN
TOLERATED = Result.TOLERATED
HELD = Result.HELD


class Topic(StrEnum):
    """What a verdict is about."""

    FAULT = "fault"  # the reaction to a fault
    CHECK = "check"  # an outage of a check
    INVARIANT = "invariant"
    LOST_FILES = "lost files"
    RECOVERY = "recovery"  # the state of the cluster after a round
    GUARANTEE = "guarantee"  # one of Balsa's own promises
    RUN = "run"  # the run itself, for example why it could not continue


class LogLine(NamedTuple):
    """A line that the program under test has printed. Instances count from 1."""

    time_s: float  # by the wall clock
    instance: int
    text: str


class FaultSpan(NamedTuple):
    """When a fault was in force, by the wall clock. A fault without a length ends when it starts."""

    name: str
    from_s: float
    to_s: float

    @property
    def is_instant(self) -> bool:
        return self.to_s - self.from_s < _INSTANT_S

    def __str__(self) -> str:
        return self.name if self.is_instant else f"{self.name} for {self.to_s - self.from_s:.1f} s"


@dataclass(frozen=True, slots=True)
class Omission:
    """Something that a run has not tested. `flag` is the flag or the command that would test it."""

    what: str
    reason: str
    flag: str | None = None

    def __str__(self) -> str:
        text = f"{self.what}, because {self.reason}"
        return f"{text}. To test it: {self.flag}" if self.flag else text


@dataclass(frozen=True, slots=True)
class Verdict:
    """A conclusion with its evidence. A judge gives the positional fields, and the run adds where they belong."""

    result: Result
    text: str = ""
    requests: Sequence[Request] = ()  # the recorded requests that prove it
    advice: str = ""  # the usual fix of a failure, or what would decide a `?`
    evidence: Sequence[str] = ()  # what was seen to work
    _: KW_ONLY
    cause: str = ""  # It explains `text`, and several verdicts can share it.
    topic: Topic = Topic.FAULT
    fault: str = ""  # the kind
    label: str = ""  # what has happened, such as "db restarted", if the kind does not say it
    round: int = 0  # 0 if it belongs to no round
    workload: str = ""
    habit: str = ""  # It continues the words "the program", as "watches /settings/" does.
    check: str = ""  # the name of the check or invariant that it is about
    spans: Sequence[FaultSpan] = ()
    log: Sequence[LogLine] = ()  # around the requests
    sightings: Sequence[Sighting] = ()  # what was new around a failure, such as events and errors in logs
    failed_tries: Sequence[str] = ()  # the first tries of the checks that failed
    outage_s: float = 0.0  # of the check that failed for the longest time
    proof: Violation | None = None  # the operations that break a guarantee
    is_warning: bool = False  # It is tolerated, and names a weakness.
    doubts_run: bool = False  # It is a `?` that makes the whole run inconclusive, and not only its round.

    @property
    def is_bug(self) -> bool:
        return self.result is FAILED

    @property
    def has_held(self) -> bool:
        return self.result is HELD

    @property
    def title(self) -> str:
        """Say what has happened."""
        return self.label or self.fault

    @property
    def statement(self) -> str:
        return f"{self.text}: {self.cause}" if self.cause else self.text

    @property
    def sentence(self) -> str:
        """Word it for a list of the whole run, where nothing else names its round."""
        if not self.round or self.topic in (Topic.RECOVERY, Topic.RUN):
            return self.statement
        fault = f"with {self.title}, " if self.title else ""
        return f"In round {self.round}, {fault}{self.statement}."

    @property
    def advice_line(self) -> str | None:
        return f"{'to decide' if self.result is UNPROVEN else 'fix'}: {self.advice}" if self.advice else None

    @property
    def seen(self) -> list[str]:
        """Word what supports it, with the advice last."""
        sightings = (sighting.text for sighting in self.sightings)
        return [*map(request_text.line, self.requests), *sightings, *filter(None, [self.advice_line])]


def worst_first(verdicts: Iterable[Verdict]) -> list[Verdict]:
    """Sort verdicts by their result. Among equals that did not hold, warnings and longer outages come first."""

    def gravity(verdict: Verdict) -> tuple[int, bool, float]:
        return verdict.result.rank, not verdict.is_warning, 0.0 if verdict.has_held else -verdict.outage_s

    return sorted(verdicts, key=gravity)


def reservations(verdicts: Sequence[Verdict]) -> list[str]:
    """Return the clauses that say why a run without a failure has not shown that everything holds."""
    warnings = len({verdict.statement for verdict in verdicts if verdict.is_warning})
    unproven = len({(verdict.title, verdict.workload) for verdict in verdicts if verdict.result is UNPROVEN})
    clauses = [f"there {'is' if warnings == 1 else 'are'} {counted(warnings, 'warning')}"] if warnings else []
    return [*clauses, f"{counted(unproven, 'fault')} proved nothing"] if unproven else clauses
