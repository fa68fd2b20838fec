"""Choose the tests for a mutant, and their order: what is likely to kill it soon comes first."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from tests.mutation.probes import Probe
from tests.mutation.runner import Survey

SMOKE = "tests/smoke/"
FILE_S = 0.1  # to import a file of tests
TABLE_S = 1  # a file that names a mutated constant, and takes no longer than this, runs first
NEARER = 4  # a test is preferred to one that is so many times quicker, and one folder further from the mutant


class Choice(NamedTuple):
    """Each round is one run of pytest, and has the usual seconds of its tests."""

    rounds: list[dict[str, float]]
    reaching: int


def choose(survey: Survey, number: int, path: Path, budget_s: float, naming: Sequence[str] = ()) -> Choice:
    ranked = [
        test
        for group in (_tables(survey, naming), *_reaching(survey, number, path))
        for test in sorted(group, key=lambda each: (_cost(survey, each, path), each))
    ]
    ranked = list(dict.fromkeys(ranked))
    by_file: dict[str, dict[str, float]] = {}
    for test in ranked:
        file = test.partition("::")[0]
        cost_s = survey.seconds[test] + (0 if file in by_file else FILE_S)
        if not file.startswith(SMOKE) and (cost_s <= budget_s or not by_file):
            by_file.setdefault(file, {})[test] = survey.seconds[test]
            budget_s -= cost_s
    first, *others = list(by_file.values()) or [{}]
    rest = {test: seconds for each in others for test, seconds in each.items()}
    smoke = {test: survey.seconds[test] for test in ranked if test.startswith(SMOKE)}
    return Choice([each for each in (first, rest, smoke) if each], len(ranked))


def _tables(survey: Survey, files: Sequence[str]) -> set[str]:
    by_file = ([each for each in survey.seconds if each.startswith(f"{file}::")] for file in files)
    return {
        test for tests in by_file if sum(survey.seconds[each] for each in tests) <= TABLE_S for test in tests
    }


def _reaching(survey: Survey, number: int, path: Path) -> list[set[str]]:
    """Return groups of tests, the most direct first."""
    direct, using, in_module = ({*survey.reached.get(each.of(number), ())} for each in Probe)
    importing = tuple(each for each in direct if "::" not in each)
    groups = [using, direct]
    if importing or using:
        beside = str("tests" / path.parent / "test_")
        groups += [in_module, {each for each in survey.seconds if each.startswith(beside)}]
        groups += [{each for each in survey.seconds if each.startswith(importing)}]
    return [group & survey.seconds.keys() for group in groups]


def _cost(survey: Survey, test: str, path: Path) -> float:
    *folders, file = test.partition("::")[0].split("/")[1:]
    shared = sum(path.is_relative_to(Path(*folders[: depth + 1])) for depth in range(len(folders)))
    nearness = shared + (2 if path.stem in file else 0)
    return (survey.seconds[test] + 0.005) / NEARER**nearness
