"""The tutorial is true: its commands are taken from the page and typed, and they print what the page shows.

A block of commands is marked `sh`, and its output `text`. Every line of that output has to be printed, but for
numbers, generated names, spacing and what `…` stands for.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.e2e.project import ROOT, Project, needs_a_shell
from tests.waiting import until

PAGE = (ROOT / "docs" / "tutorial.md").read_text()
STEPS = re.findall(r"^```sh\n(.*?)^```\n(?:\n```text\n(.*?)^```)?", PAGE, re.MULTILINE | re.DOTALL)
ONLY_LOOKS = ("balsa status", "balsa why", "URL=")
"""Steps that a reader repeats when the cluster has not got that far yet."""
VARIES = re.compile(r"web(-[a-z0-9]+)+|(\d+[.hms]?)+")


@pytest.fixture
def project(tmp_path: Path) -> Iterator[Project]:
    needs_a_shell()
    made = Project(tmp_path)
    try:
        yield made
    finally:
        made.run(".venv/bin/balsa down")


def test_the_tutorial(project: Project) -> None:
    printed = ""
    for commands, shown in STEPS:
        step = partial(typed, project, commands)
        if commands.startswith(ONLY_LOOKS):
            output = until(step, commands, wanted=lambda output, shown=shown: not missing(shown, output))
        else:
            output = step()
        assert missing(shown, output) == [], f"{commands}\n{output}"
        printed += output
    killed = re.findall(r"killed (store-\d)", printed)[0]
    assert re.search(rf"{killed} +follower +running .* 1 +SIGKILL", printed)
    assert "spec.replicas: 3 → 5" in printed
    assert re.search(r"web +5/5 ", printed)
    assert not project.home.root.exists()


def typed(project: Project, commands: str) -> str:
    """Run a step with the variables that the steps before it have set, and return its output."""
    variables = project.user / "variables"
    variables.touch()
    kept = shlex.quote(str(variables))
    script = f"set -a; . {kept}\n{commands}export -p > {kept}"
    if commands.startswith(ONLY_LOOKS):
        return project.run(script).stdout
    return project.type(script)


def missing(shown: str, output: str) -> list[str]:
    """Return the lines of the page's output that are not in the real one."""
    lines = [shape(line) for line in output.splitlines()]

    def is_printed(line: str) -> bool:
        pattern = ".*".join(map(re.escape, shape(line).split("…")))
        return any(re.fullmatch(pattern, each) for each in lines)

    return [line for line in shown.splitlines() if not is_printed(line)]


def shape(line: str) -> str:
    return " ".join(VARIES.sub("#", line).split())
