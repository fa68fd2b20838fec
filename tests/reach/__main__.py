"""Run the quick tier, and fail if it leaves a source file out.

    python -m tests.reach [FILE_OR_FOLDER…] [tests/…] [OPTIONS OF PYTEST]

With files or folders of the source, it runs only the tests that are named, or else those files' own, and prints
what they reach of each file.
"""

from __future__ import annotations

import os
import sys
import tempfile
from pathlib import Path

from tests.guards import table
from tests.reach import calls, measurement, verdict
from tests.support import foreground

EXCEPTIONS = Path("tests/reach/exceptions.txt")


def main(arguments: list[str]) -> int:
    named = [each for each in arguments if Path(each).exists() and each.split("/")[0] in table.FOLDERS]
    for_pytest = [each for each in arguments if each not in named]
    files = table.source_files(named or table.FOLDERS)
    has_tests = any(each.startswith("tests") for each in for_pytest)
    if has_tests and not named:
        sys.exit(__doc__)
    if named and not has_tests:
        for_pytest += own_tests(files)

    with tempfile.TemporaryDirectory(prefix="reach-") as results:
        if status := _run_tests(for_pytest, results, files if named else []):
            return status
        reached = measurement.reached(Path(results), Path.cwd(), files, with_all_branches=bool(named))
    return _report(reached, is_whole=not named)


def own_tests(files: list[str]) -> list[str]:
    """List the tests of these guards, and for another file those of the nearest folder."""
    beginnings = tuple(each for file in files for each in table.tests_of(file) or [_nearest_tests(file)])
    return table.tests_beginning(beginnings)


def _nearest_tests(file: str) -> str:
    folder, _package, *rest = file.split("/")
    return next(f"{each}/" for each in Path("tests", folder, *rest).parents if any(each.glob("test_*.py")))


def _run_tests(arguments: list[str], results: str, named: list[str]) -> int:
    environment = os.environ | {calls.RESULTS: results, measurement.NAMED: " ".join(named)}
    command = [sys.executable, "-m", "pytest", "-p", "tests.reach.plugin", "--tier=quick", *arguments]
    return foreground.call(command, environment)


def _report(reached: list[verdict.Reach], is_whole: bool) -> int:
    exceptions = verdict.parse_exceptions(EXCEPTIONS.read_text())
    problems = verdict.problems(reached, exceptions)
    if is_whole:
        problems += verdict.unneeded(reached, exceptions)
    else:
        for each in reached:
            print(f"{each.file}: {each.of_functions()}; {each.of_branches()}")
    for each in problems:
        print(f"FAILED {each}")
    print(f"coverage of {len(reached)} files: {len(problems)} failed")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
