"""Measures both sizes, and prints each wait with the ratio between them."""

import tempfile
from pathlib import Path
from typing import Any

from balsa_base.program import output
from bench import versions
from bench.cluster.waits import commands, contents, fixtures, views
from bench.cluster.waits.commands import Shell, Wait, is_selected
from tests.support.versions import Code

_SMALL = 1
_LARGE = 10


def run() -> dict[str, Any]:
    with versions.alone() as codes:
        small = _measure(codes[versions.TODAY], _SMALL)
        large = _measure(codes[versions.TODAY], _LARGE)
    pairs = {name: (small[name], large[name]) for name in small if name in large}
    rows = [_row(name, *pair) for name, pair in pairs.items()]
    heading = ["WAIT", "SMALL S", "LARGE S", "RATIO", "SMALL CPU S", "LARGE CPU S"]
    print(*output.table([heading, *rows], right_aligned=range(1, len(heading))), sep="\n")
    for size, waits in (("small", small), ("large", large)):
        for name, wait in waits.items():
            if wait.failure:
                print(f"{name}, on the {size} cluster: {wait.failure}")
    return {name: {"small": pair[0]._asdict(), "large": pair[1]._asdict()} for name, pair in pairs.items()}


def _row(name: str, small: Wait, large: Wait) -> list[str]:
    ratio = None if small.failure or large.failure else large.elapsed_s / small.elapsed_s
    figures = (small.elapsed_s, large.elapsed_s, ratio, small.cpu_s, large.cpu_s)
    return [name, *("-" if figure is None else f"{figure:.2f}" for figure in figures)]


def _measure(code: Code, size: int) -> dict[str, Wait]:
    with tempfile.TemporaryDirectory(prefix="balsa-waits-") as name:
        directory = Path(name)
        (directory / "project").mkdir()
        project = contents.write_project(directory / "project", size)
        waits = _on_one_cluster(code, directory, project, size)
        others = [line for line in commands.ON_OTHER_CLUSTERS if is_selected(f"balsa {line}")]
        waits |= commands.measure(Shell(directory, {}), others)
        if is_selected("pytest"):
            waits |= fixtures.measure(directory, project, size)
        return waits


def _on_one_cluster(code: Code, directory: Path, project: Path, size: int) -> dict[str, Wait]:
    with code.home() as home:
        shell = Shell(directory, {"BALSA_HOME": str(home.root)})
        waits = commands.measure(shell, [commands.UP], project=project)
        if failure := waits[f"balsa {commands.UP}"].failure:
            raise SystemExit(f"the cluster did not start: {failure}")
        revision = contents.write_history(home, size)
        contents.write_keys(home, size)
        if is_selected("dashboard"):
            waits |= views.measure(shell)
        lines = [line for line in commands.ON_RUNNING if is_selected(f"balsa {line}")]
        return waits | commands.measure(shell, lines, project=project, revision=revision)
