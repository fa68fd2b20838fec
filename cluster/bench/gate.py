"""Finds what keeps `--max-regression` from checking a comparison: missing rows, errors and broken runs. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from cluster.bench import comparison, verdict
from cluster.bench.comparison import Row
from cluster.bench.result import Outcome


def obstacles(runs: Mapping[str, Outcome], rows: Sequence[Row]) -> Iterator[str]:
    """Describe each reason why these runs cannot pass, whatever their throughput."""
    for name, run in runs.items():
        if run.interrupted or run.failures:
            yield f"{name} did not end as planned."
    for row in rows:
        if why := next(filter(None, map(verdict.failure, row.results)), ""):
            yield f"{row} cannot be checked: {why}."
    for row in comparison.gated(rows):
        if row.ratio is None and row.per_s:
            yield f"{row} cannot be checked: its baseline has no throughput."


def omissions(runs: Mapping[str, Outcome], rows: Sequence[Row]) -> Iterator[str]:
    """Describe each row of a baseline that a run lacks. That alone is no obstacle."""
    for name in runs:
        for row in _missing(name, list(runs), rows):
            yield f"{name} lacks the measurement of {row}, so that was not compared."


def _missing(name: str, names: Sequence[str], rows: Sequence[Row]) -> Iterator[Row]:
    """Yield the rows of a run's baselines that it has not measured. All runs are baselines of the last."""
    own = [each for each in rows if each.run == name]
    compared = [each.baseline for each in own if each.baseline]
    baselines = names[:-1] if name == names[-1] else [each.run for each in compared]
    covered = [(each.step, each.settings) for each in (*own, *compared)]
    return (each for each in rows if each.run in baselines and (each.step, each.settings) not in covered)
