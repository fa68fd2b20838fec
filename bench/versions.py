"""The code that is measured, today's alone or beside a baseline commit, and clusters of either."""

from __future__ import annotations

import compileall
import json
import os
import runpy
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster.home import Home
from control_plane.api import native

ROOT = Path(__file__).resolve().parents[1]
BASELINE_COMMIT = os.environ.get("BENCH_BASELINE") or os.environ.get("BENCH_FORMER", "87baeba")
PACKAGES = ("component_base", "certs", "store", "control_plane", "node", "cluster")
BASELINE, TODAY = "baseline", "today"


@dataclass(frozen=True)
class Code:
    source: Path

    def program(self, module: str) -> list[str]:
        """The command that runs a module of this version, whichever version is installed."""
        return ["env", f"--chdir={self.source}", f"PYTHONPATH={self.source}", sys.executable, "-m", module]

    def balsa(self, home: Home, *words: str) -> str:
        environment = {**os.environ, "BALSA_HOME": str(home.root)}
        command = [*self.program("cluster.cli"), *words]
        return subprocess.run(command, env=environment, check=True, stdout=subprocess.PIPE, text=True).stdout

    def pids(self, home: Home) -> dict[str, int]:
        status = json.loads(self.balsa(home, "status", "-o", "json"))
        running = {row["name"]: row["pid"] for row in status["processes"] if row["pid"]}
        return {"supervisor": status["supervisor_pid"], **running}

    @contextmanager
    def home(self) -> Iterator[Home]:
        """An empty directory on the checkout's disk. What was started in it is stopped afterwards."""
        with tempfile.TemporaryDirectory(prefix=".bench-", dir=ROOT) as directory:
            home = Home(Path(directory))
            try:
                yield home
            finally:
                self.balsa(home, "down")


def chosen() -> AbstractContextManager[dict[str, Code]]:
    """Provide today's code, and the baseline beside it if BENCH_BASELINE names one."""
    return both() if os.environ.get("BENCH_BASELINE") else alone()


@contextmanager
def both() -> Iterator[dict[str, Code]]:
    """Unpack the baseline beside today's code."""
    archive = ["git", "-C", str(ROOT), "archive", os.environ.get("BENCH_BASELINE") or BASELINE_COMMIT]
    packed = subprocess.run(archive, capture_output=True, check=True).stdout
    with tempfile.TemporaryDirectory(prefix=".bench-", dir=ROOT) as directory:
        subprocess.run(["tar", "-x", "-C", directory], input=packed, check=True)
        _compile_extension(Path(directory))
        yield {BASELINE: _compiled(Path(directory)), TODAY: _compiled(ROOT)}


@contextmanager
def alone() -> Iterator[dict[str, Code]]:
    yield {TODAY: _compiled(ROOT)}


def _compile_extension(source: Path) -> None:
    """Build a baseline's C extension by its own recipe, if it has one and today's code runs with its own."""
    recipe = source / "hatch_build.py"
    build = runpy.run_path(str(recipe)) if recipe.exists() and native.extension else {}
    if "compile_extension" in build:
        folder = source / build["FOLDER"]
        if why := build["compile_extension"](folder, folder / build["BINARY"]):
            raise RuntimeError(f"the C extension of the baseline was not compiled: {why}")


def _compiled(source: Path) -> Code:
    """Compile beforehand, as an installer does."""
    for package in PACKAGES:
        if (source / package).exists():  # an earlier commit has fewer
            compileall.compile_dir(source / package, quiet=1)
    code = Code(source)
    subprocess.run(code.program("control_plane.api.build"), check=True, stdout=subprocess.DEVNULL)
    return code
