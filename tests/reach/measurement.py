"""Trace branches with coverage.py, and join what all processes have recorded."""

from __future__ import annotations

import ast
from collections.abc import Iterable
from pathlib import Path

from coverage import Coverage

from tests.reach import calls
from tests.reach.verdict import Reach

NAMED = (
    "BALSA_TEST_REACH_FILES"  # the files that a developer has named: all tests are traced, for these alone
)


def tracer(results: Path, root: Path, beginnings: Iterable[str]) -> Coverage:
    """Make a tracer for the files whose paths begin so."""
    patterns = [f"{root}/{each}{'**' if each.endswith('/') else '*'}" for each in beginnings]
    made = Coverage(results / "branches", data_suffix=True, branch=True, include=patterns, config_file=False)
    made.set_option("run:disable_warnings", ["no-data-collected", "trace-changed"])
    return made


def reached(results: Path, root: Path, files: Iterable[str], with_all_branches: bool) -> list[Reach]:
    """Say what was reached of each file. Branches are counted only where they are asked for."""
    record, traced = calls.load(results), Coverage(results / "branches", branch=True, config_file=False)
    for option in ("exclude_lines", "partial_branches"):  # no comment exempts a line
        traced.set_option(f"report:{option}", [])
    traced.combine()
    traced.get_data().add_arcs({})  # if no test has reached any, they are still counted
    return [_reach(root, each, record, traced, with_all_branches) for each in files]


def _reach(root: Path, file: str, record: calls.Record, traced: Coverage, with_branches: bool) -> Reach:
    defined = {
        f"{file}:{each.lineno}": each for each in calls.functions(ast.parse((root / file).read_bytes()))
    }
    called = [each for place, each in defined.items() if place in record.called]
    uncalled = [
        each
        for place, each in defined.items()
        if place not in record.called and place not in record.at_import
    ]
    branches = traced.branch_stats(str(root / file)) if with_branches else {}
    lines = {line for each in (*called, *uncalled) for line in range(each.lineno, each.end_lineno + 1)}
    return Reach(
        file,
        is_imported=file in record.imported or (file.endswith("/__main__.py") and not defined),
        called=[each.name for each in called],
        uncalled=[each.name for each in uncalled],
        branches={line: counts for line, counts in branches.items() if line in lines},
    )
