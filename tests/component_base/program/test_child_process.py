"""Running a program for its output."""

import subprocess

import pytest

from balsa_base.program.child_process import capture


def test_any_output_and_any_status_are_returned():
    done = capture(["sh", "-c", r"cat; printf '\377' >&2; exit 3"], stdin="typed")
    assert (done.returncode, done.stdout, done.stderr) == (3, "typed", "\ufffd")


def test_a_program_that_takes_too_long_is_killed():
    with pytest.raises(subprocess.TimeoutExpired):
        capture(["sleep", "60"], timeout_s=0.01)
