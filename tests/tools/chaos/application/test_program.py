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


IN_ANOTHER_GROUP = 'timeout 600 sh -c "echo \\$\\$ > child; exec sleep 600"; true'
PROGRAM = """
import os, pathlib, sys
from balsa_tools.chaos.application.program import Program
program = Program(sys.argv[1], os.environ, pathlib.Path("log"))
program.release()
input()
"""
COMMAND = """
import asyncio, pathlib, shlex, sys
from balsa_launcher.home import Home
from balsa_tools.chaos.probes import command_probe
from balsa_tools.chaos.syntax import checks
async def main():
    check = checks.of_command(shlex.join(["sh", "-c", sys.argv[1]]), 0)
    async with command_probe.opened(check, Home(pathlib.Path.cwd())) as probe:
        await probe()
asyncio.run(main())
"""


def child_in(directory):
    until(lambda: (directory / "child").exists() and (directory / "child").read_text())
    return int((directory / "child").read_text())


def test_its_other_process_groups_are_killed_too(tmp_path):
    program = Program(f"cd {tmp_path}; {IN_ANOTHER_GROUP}", os.environ, tmp_path / "log")
    program.release()
    child = child_in(tmp_path)
    program.kill()
    until(lambda: is_gone(child))


@pytest.mark.parametrize("script", [PROGRAM, COMMAND], ids=["program", "command"])
@pytest.mark.parametrize("command", ["sleep 600 & echo $! > child; wait", IN_ANOTHER_GROUP])
def test_it_ends_with_its_children_when_the_test_is_killed(tmp_path, script, command):
    with subprocess.Popen(
        [sys.executable, "-c", script, command], cwd=tmp_path, stdin=subprocess.PIPE
    ) as test:
        try:
            child = child_in(tmp_path)
        finally:
            test.kill()
    until(lambda: is_gone(child))
