"""The rules of `make coverage`. Pure.

The quick tier imports each source file and calls at least half of its functions. A function that runs only at
import builds a table, and counts neither way.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

LEAST_FUNCTIONS_PERCENT = 50


@dataclass(frozen=True)
class Reach:
    """What the tests have reached of one file. `branches`: by line, how many there are and were taken."""

    file: str
    is_imported: bool = True
    called: Sequence[str] = ()
    uncalled: Sequence[str] = ()
    branches: Mapping[int, tuple[int, int]] = field(default_factory=dict)

    def shortfall(self) -> str:
        """Say which rule the file breaks, or return "" if none."""
        if not self.is_imported:
            return "no quick test imports it"
        if 100 * len(self.called) < LEAST_FUNCTIONS_PERCENT * (len(self.called) + len(self.uncalled)):
            return f"{self.of_functions()}; {LEAST_FUNCTIONS_PERCENT} % are needed"
        return ""

    def of_functions(self) -> str:
        rest = f" (not {', '.join(self.uncalled)})" if self.uncalled else ""
        return f"{len(self.called)} of {len(self.called) + len(self.uncalled)} functions called{rest}"

    def of_branches(self) -> str:
        total, taken = self._branch_counts()
        lines = ", ".join(str(line) for line, (ways, went) in sorted(self.branches.items()) if went < ways)
        return f"{taken} of {total} branches taken" + (f" (not all at lines {lines})" if lines else "")

    def _branch_counts(self) -> tuple[int, int]:
        counts = self.branches.values()
        return sum(ways for ways, _ in counts), sum(went for _, went in counts)


def problems(reached: Sequence[Reach], exceptions: Collection[str]) -> list[str]:
    """Name each file that breaks a rule and has no exception."""
    return [
        f"{each.file}: {each.shortfall()}"
        for each in reached
        if each.shortfall() and not any(_covers(exception, each.file) for exception in exceptions)
    ]


def unneeded(reached: Sequence[Reach], exceptions: Collection[str]) -> list[str]:
    """Name each exception whose files keep the rules, or are gone."""
    short = [each.file for each in reached if each.shortfall()]
    return [
        f"{exception}: it needs no exception; remove it, and lower MAX_EXCEPTIONS"
        for exception in exceptions
        if not any(_covers(exception, file) for file in short)
    ]


def parse_exceptions(text: str) -> dict[str, str]:
    """Map each path to its reason. Raises ValueError if a line has none."""
    lines = [each for each in text.splitlines() if each and not each.startswith("#")]
    return dict(each.split(maxsplit=1) for each in lines)


def _covers(exception: str, file: str) -> bool:
    return file == exception or (exception.endswith("/") and file.startswith(exception))
