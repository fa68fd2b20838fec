"""What a sweep has found. Pure."""

from __future__ import annotations

from dataclasses import dataclass, field

from cluster.chaos.outcome import EXIT_HELD, EXIT_UNPROVEN, EXIT_VIOLATED
from cluster.sweep.baseline import Difference
from cluster.wording import counted

SAME, LATE, DIFFERS, UNREPEATED, UNCONFIRMED, NOT_REACHED, NOT_RUN = (
    "same",
    "same, but late",
    "differs",
    "differed once",
    "differed, and was not repeated",
    "its write did not come",
    "not run",
)


@dataclass(frozen=True, slots=True)
class Finding:
    fault: str  # as --only takes it; empty for a baseline run
    cause: str
    step: str
    differences: list[Difference]
    writes: list[str]
    log: str
    replay: str

    @property
    def headline(self) -> str:
        return f"{self.cause}: {self.differences[0].text}"


@dataclass(slots=True)
class Trial:
    """One fault, and how its runs went."""

    fault: str
    cause: str
    verdict: str = NOT_RUN
    seconds: float = 0.0


@dataclass(slots=True)
class Outcome:
    began: float  # in seconds since the epoch
    operator: str
    writes: list[str] = field(default_factory=list)  # of the baseline runs
    trials: list[Trial] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)
    slowest_recovery_s: float = 0.0
    restore_s: float = 0.0  # the median
    seconds: float = 0.0

    def count(self, *verdicts: str) -> int:
        return sum(each.verdict in verdicts for each in self.trials)

    @property
    def runs(self) -> int:
        return len(self.trials) - self.count(NOT_RUN)

    @property
    def status(self) -> int:
        if self.findings:
            return EXIT_VIOLATED
        is_open = self.count(UNCONFIRMED) and not self.count(LATE)
        return EXIT_HELD if self.count(SAME, LATE) and not is_open else EXIT_UNPROVEN

    @property
    def headline(self) -> str:
        if self.findings and not self.trials:
            return "The operator fails without any fault"
        differing = self.count(DIFFERS)
        message = f"{differing or 'none'} differ{'s' if differing < 2 else ''} from the baseline run"
        return f"{counted(len(self.writes), 'write')}, {counted(self.runs, 'run')}: {message}"

    def remarks(self) -> list[str]:
        late = f"reached the baseline state only after up to {self.slowest_recovery_s:.0f} s"
        remarks = {
            LATE: f"{late}; a shorter retry delay speeds the sweep up",
            UNREPEATED: "differed once, and not when repeated",
            UNCONFIRMED: "differed, and the budget left no time to wait for a late retry",
            NOT_REACHED: "did not come to the write of the fault",
            NOT_RUN: "did not fit into the budget",
        }
        return [
            f"{counted(self.count(verdict), 'run')} {text}"
            for verdict, text in remarks.items()
            if self.count(verdict)
        ]
