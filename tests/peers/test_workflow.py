"""actionlint accepts the workflow of the manual."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

PAGE = Path(__file__).resolve().parents[2] / "docs/guides/testing.md"


def test_actionlint_accepts_the_workflow_with_its_further_steps() -> None:
    if not shutil.which("actionlint"):
        pytest.skip("actionlint is not installed")
    workflow = "".join(re.findall(r"^```yaml\n(.*?)^```", PAGE.read_text(), re.MULTILINE | re.DOTALL))
    done = subprocess.run(["actionlint", "-"], input=workflow, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (0, "")
