"""The probes do not change what the code does."""

import os
import subprocess
import sys
from pathlib import Path

from tests.reach import calls

FINALIZER = """
import os

class Open:
    def __del__(self):
        self.close()

    def close(self, write=os.write):
        write(1, b"closed")

def use():
    global kept
    kept = Open()
"""
PROGRAM = (
    "from tests.reach import calls; calls.begin_if_asked(); import balsa_node.files; balsa_node.files.use()"
)


def test_a_finalizer_still_runs_while_python_exits(tmp_path):
    (tmp_path / "balsa_node").mkdir()
    (tmp_path / "balsa_node/__init__.py").touch()
    (tmp_path / "balsa_node/files.py").write_text(FINALIZER)
    environment = os.environ | {calls.RESULTS: str(tmp_path), "PYTHONPATH": str(Path(__file__).parents[2])}
    command = [sys.executable, "-c", PROGRAM]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=True)
    assert done.stderr == ""
    assert done.stdout == "closed"
    assert "balsa_node/files.py:11" in calls.load(tmp_path).called
