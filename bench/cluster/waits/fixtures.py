"""Times the pytest fixtures, by running `suite` as a user's project. A time includes set-up and teardown."""

import shlex
import shutil
import sys
from pathlib import Path
from xml.etree import ElementTree

from bench.cluster.waits.commands import Shell, Wait
from tests.support.layout import ROOT


def measure(directory: Path, project: Path, size: int) -> dict[str, Wait]:
    shutil.copy(Path(__file__).with_name("suite.py"), directory / "test_suite.py")
    (directory / "pytest.ini").write_text(f"[pytest]\nbalsa_up = -f {shlex.quote(str(project))}\n")
    shell = Shell(directory, {"PYTHONPATH": str(ROOT), "BENCH_SIZE": str(size)})
    shell.time([sys.executable, "-m", "pytest", "test_suite.py", "--junitxml=times.xml"])
    return {
        f"pytest: {case.attrib['name'].removeprefix('test_')}": _wait(case)
        for case in ElementTree.parse(directory / "times.xml").iter("testcase")
        if "untimed" not in case.attrib["name"] or _wait(case).failure
    }


def _wait(case: ElementTree.Element) -> Wait:
    failure = next((child.get("message") for child in case if child.tag in ("error", "failure")), None)
    return Wait(float(case.attrib["time"]), failure=failure)
