"""The user's program begins when it is told to, and nothing of it remains."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from balsa_tools.chaos.application.program import Program
from tests.support.waiting import until

pytestmark = pytest.mark.costly


def is_gone(pid):
    try:
        return "Z" in Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except FileNotFoundError:
        return True


def test_it_waits_for_its_release_and_keeps_its_last_lines(tmp_path):
    program = Program("seq 9; echo $WORD; exit 3", {**os.environ, "WORD": "it's"}, tmp_path / "log")
    assert (program.status, program.last_lines()) == (None, [])
    program.release()
    until(lambda: program.status is not None)
    program.kill()
    assert (program.status, program.last_lines()) == (3, ["6", "7", "8", "9", "it's"])


def test_it_ends_with_its_children_when_the_test_is_killed(tmp_path):
    script = (
        "import os, pathlib; from balsa_tools.chaos.application.program import Program; "
        "it = Program('sleep 600 & echo $! > child; wait', os.environ, pathlib.Path('log')); it.release(); input()"
    )
    with subprocess.Popen([sys.executable, "-c", script], cwd=tmp_path, stdin=subprocess.PIPE) as test:
        until(lambda: (tmp_path / "child").exists() and (tmp_path / "child").read_text())
        test.kill()
    until(lambda: is_gone(int((tmp_path / "child").read_text())))
