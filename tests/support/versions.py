"""A version of Balsa's source in a directory, and clusters that run from it."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster.home import Home

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = ("component_base", "certs", "store", "control_plane", "node", "cluster")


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
