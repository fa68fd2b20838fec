"""`make mutants`: draw mutants of the source at random, and say which of them the quick tier kills.

One run of the tier finds the tests that reach each mutant. Then the mutant is written into a copy of the tree, and
those tests run until one fails or hangs. Where they would take longer than the budget, the nearest and cheapest
ones run, and the cluster of `tests/smoke`; so the figure is a lower bound.
"""

from __future__ import annotations

import argparse
import math
import os
import sys
from collections import Counter
from pathlib import Path

from tests.mutation import confinement, mutants, probes, runner, selection
from tests.support.layout import FOLDERS


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.mutation", description=__doc__)
    parser.add_argument("paths", nargs="*", default=FOLDERS, metavar="PATH", help="default: all source")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, default=200)
    parser.add_argument("--tests", action="append", metavar="PATH", help="use only these quick tests")
    parser.add_argument("--budget", type=float, default=5, metavar="SECONDS", help="of tests for each mutant")
    args = parser.parse_args()
    if outside := [each for each in args.paths if not Path(each).resolve().is_relative_to(Path.cwd())]:
        parser.error(f"not in this tree: {' '.join(outside)}")
    if not confinement.is_inside():
        return confinement.run_again()
    confinement.enter()

    drawn = mutants.draw(_files(args.paths), args.seed, args.count)
    if not drawn:
        parser.error("these paths have no mutants")
    runner.prepare()
    with probes.inserted(drawn, _files(FOLDERS)) as hits:
        survey = runner.survey(args.tests or ["tests"], hits)
    print(f"{len(survey.seconds)} tests pass without a mutant", flush=True)
    for test in survey.failed:
        print(f"left out, since it fails without a mutant: {test}")

    verdicts: Counter[str] = Counter()
    test_texts = {path: path.read_text() for path in sorted(Path("tests").rglob("test_*.py"))}
    for number, mutant in enumerate(drawn):
        naming = probes.naming(mutant, test_texts)
        verdict, detail = _try(mutant, selection.choose(survey, number, mutant.path, args.budget, naming))
        verdicts[verdict] += 1
        print(f"{verdict:<9} {mutant}  {detail}", flush=True)
    print(_summary(verdicts, args.seed))
    return 0


def _files(paths: list[str]) -> list[Path]:
    found = (file for each in map(Path, paths) for file in ([each] if each.is_file() else each.rglob("*.py")))
    return sorted({Path(os.path.relpath(each)) for each in found if "_build" not in each.parts})


def _try(mutant: probes.Mutant, choice: selection.Choice) -> tuple[str, str]:
    if not choice.rounds:
        return "unreached", ""
    for tests in choice.rounds:
        with probes.replaced({mutant.path: mutant.source}):
            failure = runner.first_failure(tests)
        if failure and not failure.is_timeout:
            return "killed", failure.test
        # On a busy machine a test may be late without any mutant.
        if failure and not runner.first_failure({failure.test: tests.get(failure.test, 0)}):
            return "timeout", failure.test
    return "survived", f"{sum(map(len, choice.rounds))} of {choice.reaching} tests"


def _summary(verdicts: Counter[str], seed: int) -> str:
    count, killed = verdicts.total(), verdicts["killed"] + verdicts["timeout"]
    rate = killed / count
    margin = 1.96 * math.sqrt(rate * (1 - rate) / count)
    return (
        f"seed {seed}: {killed} of {count} killed, {rate:.1%} ± {margin:.1%} (95 % confidence); "
        f"{verdicts['timeout']} of them by a timeout; {verdicts['survived']} survived, "
        f"{verdicts['unreached']} unreached"
    )


if __name__ == "__main__":
    sys.exit(main())
