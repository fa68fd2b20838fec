"""Sums up repeated measurements, and compares any number of runs and of the clusters that a run has varied. Pure.

A row has the measurements of one step on one kind of cluster in one run. Its figures are their medians, and its
spread is half their range. Two rows whose ranges overlap differ by no more than the noise.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from statistics import median
from typing import Any

from cluster.bench.plan import Step
from cluster.bench.result import Outcome, Result


@dataclass(frozen=True, slots=True)
class Row:
    run: str
    results: Sequence[Result]
    baseline: Row | None = None

    @property
    def step(self) -> Step:
        return self.results[0].step

    @property
    def settings(self) -> Mapping[str, str]:
        return self.results[0].settings

    @property
    def per_s(self) -> float:
        return median(each.per_s for each in self.results)

    @property
    def bounds(self) -> tuple[float, float]:
        """Return the lowest and the highest throughput."""
        return min(each.per_s for each in self.results), max(each.per_s for each in self.results)

    @property
    def spread(self) -> float | None:
        """Return half the range of the throughput, as a share of its median. One measurement has none."""
        least, most = self.bounds
        return (most - least) / 2 / self.per_s if len(self.results) > 1 and self.per_s else None

    @property
    def failed(self) -> int:
        return sum(each.failed for each in self.results)

    @property
    def limited_by(self) -> str:
        """Return the limit that most measurements had."""
        return Counter(each.limited_by for each in self.results).most_common(1)[0][0]

    @property
    def ratio(self) -> float | None:
        return self.per_s / self.baseline.per_s if self.baseline and self.baseline.per_s else None

    @property
    def is_noise(self) -> bool | None:
        """Tell whether the difference from the baseline is within the noise, or return None if that is unknown."""
        if self.baseline is None or (self.spread is None and self.baseline.spread is None):
            return None
        return max(self.bounds[0], self.baseline.bounds[0]) <= min(self.bounds[1], self.baseline.bounds[1])

    def latency_ms(self, name: str) -> float | None:
        known = [each.latency_ms[name] for each in self.results if name in each.latency_ms]
        return median(known) if known else None

    def __str__(self) -> str:
        return ", ".join(filter(None, (self.run, self.results[0].title)))


def rows(runs: Mapping[str, Outcome]) -> list[Row]:
    """Make the rows of these runs, by their names, with those of one step together.

    A row's baseline is the same measurement in the first run that has it, or else the first row of its step.
    """
    grouped: dict[Step, dict[tuple[str, str], list[Result]]] = {}
    for name, outcome in runs.items():
        for each in outcome.results:
            key = (name if len(runs) > 1 else "", str(sorted(each.settings.items())))
            grouped.setdefault(each.step, {}).setdefault(key, []).append(each)
    found = []
    for of_step in grouped.values():
        alike = [Row(name, results) for (name, _), results in of_step.items()]
        for at, row in enumerate(alike):
            same = next((each for each in alike[:at] if each.settings == row.settings), alike[0])
            found.append(replace(row, baseline=same) if at else row)
    return found


def gated(found: Sequence[Row]) -> list[Row]:
    """Return the rows that a threshold applies to: all with a baseline, but of several runs only those whose
    baseline is of another."""
    return [each for each in found if each.baseline and (not each.run or each.baseline.run != each.run)]


def regressions(found: Sequence[Row], tolerated: float) -> Iterator[str]:
    """Describe each row that has lost more than this share of its baseline's throughput, beyond the noise."""
    for row in gated(found):
        if row.ratio is not None and row.ratio < 1 - tolerated and not row.is_noise:
            loss = f"{1 - row.ratio:.0%} less throughput than {row.baseline}"
            yield f"{row} has {loss}; --max-regression allows {tolerated * 100:g}%."


def document(row: Row) -> dict[str, Any]:
    """Describe a row for programs. Its keys, without `settings`, are also the columns of the CSV."""
    return {
        "run": row.run,
        "workload": row.step.title,
        "settings": dict(row.settings),
        "clients": row.step.clients,
        "measurements": len(row.results),
        "per_s": _rounded(row.per_s),
        "least_per_s": row.bounds[0],
        "most_per_s": row.bounds[1],
        "p50_ms": _rounded(row.latency_ms("p50")),
        "p99_ms": _rounded(row.latency_ms("p99")),
        "errors": row.failed,
        "ratio": _rounded(row.ratio),
        "is_noise": row.is_noise,
        "limited_by": row.limited_by,
    }


def _rounded(value: float | None) -> float | None:
    return None if value is None else round(value, 3)
