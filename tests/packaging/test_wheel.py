"""What is installed is one package, and works beside whatever else is on the path."""

from __future__ import annotations

import os
import subprocess
import sys
import zipfile
from email.parser import Parser
from pathlib import Path

import pytest

from tests.support import leftovers

pytestmark = pytest.mark.integration


ROOT = Path(__file__).resolve().parents[2]
FOLDERS = ("component_base", "certs", "store", "control_plane", "node", "cluster")
BOOT = "import sys; from balsa_cluster.command import main; sys.exit(main())"
SMALL = ("--nodes=1", "--stores=1", "--apiservers=1", "--schedulers=1", "--controller-managers=1")


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> zipfile.ZipFile:
    directory = tmp_path_factory.mktemp("wheel")
    command = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(directory)]
    subprocess.run(command, cwd=ROOT, check=True, capture_output=True)
    return zipfile.ZipFile(next(directory.glob("*.whl")))


def test_there_is_one_top_level_package(wheel: zipfile.ZipFile) -> None:
    top = {name.split("/")[0] for name in wheel.namelist()}
    assert {name for name in top if not name.endswith(".dist-info")} == {"balsa_cluster"}


def test_it_knows_its_commit(wheel: zipfile.ZipFile) -> None:
    head = subprocess.run(
        ["git", "rev-parse", "--short=7", "HEAD"], cwd=ROOT, capture_output=True, check=False
    )
    assert wheel.read("balsa_cluster/_lib/COMMIT").startswith(head.stdout.strip())


def test_all_that_runs_is_inside_and_nothing_that_was_built(wheel: zipfile.ZipFile) -> None:
    inside = {name.removeprefix("balsa_cluster/_lib/") for name in wheel.namelist()}
    tracked = subprocess.run(
        ["git", "ls-files", *FOLDERS], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert set(tracked.stdout.split()) <= inside
    assert [name for name in inside if "_build" in name or "__pycache__" in name] == []


def test_it_says_what_it_is(wheel: zipfile.ZipFile) -> None:
    name = next(name for name in wheel.namelist() if name.endswith("METADATA"))
    metadata = Parser().parsestr(wheel.read(name).decode())
    assert (metadata["Name"], metadata["License-Expression"]) == ("balsa-cluster", "Apache-2.0")
    assert metadata["License-File"] == "LICENSE"


@pytest.mark.parametrize("how", [[], ["--exec"]], ids=["forked", "as programs of their own"])
@pytest.mark.e2e
def test_a_cluster_starts_beside_a_project_with_folders_of_the_same_names(
    wheel: zipfile.ZipFile, how: list[str], tmp_path: Path
) -> None:
    installed, project = tmp_path / "installed", tmp_path / "project"
    wheel.extractall(installed)
    for folder in FOLDERS:
        (project / folder).mkdir(parents=True)
        (project / folder / "__init__.py").write_text("raise SystemExit('this is of the project')")
    home = tmp_path / "home"
    environment = {**os.environ, "PYTHONPATH": f".:{installed}", "BALSA_HOME": str(home)}

    def balsa(*words: str) -> str:
        command = [sys.executable, "-c", BOOT, *words]
        done = subprocess.run(
            command, cwd=project, env=environment, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    balsa("up", *SMALL, *how)
    try:
        assert "node-1" in balsa("status")
    finally:
        balsa("down", "--delete")
    assert leftovers.of_cluster(home) == []
