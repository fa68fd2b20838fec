"""A B A B: what is compared takes turns, so that a slow minute of the machine meets all of them."""

from __future__ import annotations

import statistics
from collections.abc import Callable, Mapping
from typing import TypeVar

from bench.former.code import TODAY

T = TypeVar("T")
Figures = dict[str, float]


def compare(subjects: Mapping[str, T], measure: Callable[[T], Figures], rounds: int) -> dict[str, Figures]:
    """For each figure the median of each subject, and today's as a multiple of each other's."""
    taken: dict[str, dict[str, list[float]]] = {}
    for _ in range(rounds):
        for name, subject in subjects.items():
            for figure, value in measure(subject).items():
                taken.setdefault(figure, {}).setdefault(name, []).append(value)
    return {figure: _medians(values) for figure, values in taken.items()}


def _medians(values: dict[str, list[float]]) -> Figures:
    medians = {name: statistics.median(each) for name, each in values.items()}
    others = [name for name in medians if name != TODAY and medians[name]] if TODAY in medians else []
    ratios = {f"{TODAY} / {name}": medians[TODAY] / medians[name] for name in others}
    return {name: round(value, 2) for name, value in {**medians, **ratios}.items()}
