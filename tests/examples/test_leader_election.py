"""The guide to leader election is true: without fencing its run finds two writers, and with fencing it passes."""

import re
import shutil
from pathlib import Path

from tests.e2e.project import ROOT, Project, missing, needs_a_shell

EXAMPLE = "examples/leader-election"
PAGE = (ROOT / "docs/guides/leader-election.md").read_text()
STEPS = re.findall(r"^```sh\n(.*?)^```\n\n```text\n(.*?)^```", PAGE, re.MULTILINE | re.DOTALL)
ON_THE_PATH = 'PATH="$PWD/../../.venv/bin:$PATH"\n'
SMALL = "--nodes 1 --stores 1 --apiservers 1 --schedulers 1 --controller-managers 1"
FIRST_WRITE = "until balsa store get --prefix ledger/writers/ | grep ledger-; do sleep 0.2; done\n"


def test_only_a_fencing_token_stops_the_second_writer(tmp_path: Path) -> None:
    needs_a_shell()
    project = Project(tmp_path)
    shutil.copytree(ROOT / EXAMPLE, project.directory / EXAMPLE, ignore=shutil.ignore_patterns(".balsa"))
    assert len(STEPS) == 3
    try:
        project.type(f"{ON_THE_PATH}balsa up {SMALL}\n{FIRST_WRITE}", EXAMPLE)
        for commands, shown in STEPS:
            output = project.type(f'{ON_THE_PATH}eval "$(balsa env)"\n{commands}', EXAMPLE)
            assert not missing(shown, output), output
    finally:
        project.run(f"{ON_THE_PATH}balsa down --delete --now", EXAMPLE)
