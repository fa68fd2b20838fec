"""A whole sweep of a correct operator through the creation, growth and deletion of an application."""

from __future__ import annotations

import json
import statistics
import subprocess
from typing import Any

from balsa_cluster.balsa import Balsa
from tests.examples.operators import gallery

FLAGS = ("--operator", "python whole_application.py", "--setup", "crd.yaml", "--output", "json")
SCENARIO = ("small.yaml", "large.yaml", "delete:small.yaml")


def run() -> dict[str, Any]:
    command = [*Balsa(gallery.HERE).words, "test-operator", *FLAGS, "--scenario", *SCENARIO]
    done = subprocess.run(
        command, cwd=gallery.HERE, env=gallery.environment(), stdout=subprocess.PIPE, check=False
    )
    outcome = json.loads(done.stdout)
    return {
        "writes": len(outcome["writes"]),
        "runs": outcome["runs"],
        "findings": gallery.told(outcome),
        "the sweep (s)": outcome["seconds"],
        "a run, median (s)": statistics.median(each["seconds"] for each in outcome["trials"]),
    }
