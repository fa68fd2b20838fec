"""The command of a Python child."""

import os
import subprocess

import pytest

from balsa_base.program import installation


@pytest.mark.parametrize("variable", ["PYTHONPATH", "PYTHONHOME"])
def test_an_isolated_child_ignores_the_variables_of_whoever_runs_it(tmp_path, monkeypatch, variable):
    (tmp_path / "sitecustomize.py").write_text("import os; os._exit(7)")
    monkeypatch.delenv("PYTHONPATH", raising=False)
    command = installation.child_command("posix:chdir", "/", isolated=True)
    assert subprocess.run(command, env={variable: str(tmp_path)}).returncode == 0


def test_an_isolated_child_keeps_the_path_on_which_balsa_was_found(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", f"/other{os.pathsep}.")
    monkeypatch.chdir(installation.directory("balsa_base").parent)
    assert installation.child_command("a:b", isolated=True) == installation.child_command("a:b")
