"""A whole sweep of a correct operator through the creation, growth and deletion of an application."""

from __future__ import annotations

import os
import statistics
import sys
from typing import Any

from bench.former import code
from tests.examples.operators import gallery

_NAME = "whole_application"


def run() -> dict[str, Any]:
    return _figures(gallery.sweep(_NAME, f"--jobs={2 * len(os.sched_getaffinity(0))}"))


def run_beside_baseline() -> dict[str, Any]:
    """Sweep the same operator with a commit that has no `--jobs` too, and that would stop after ten minutes."""
    today = run()
    with code.both() as codes:
        program = [sys.executable, str(codes[code.FORMER].source / "balsa_cluster" / "command.py")]
        baseline = _figures(gallery.sweep(_NAME, "--budget=1h", program=program))
    ratio = round(today["the sweep (s)"] / baseline["the sweep (s)"], 3)
    return {"today": today, "baseline": baseline, "today / baseline": ratio}


def _figures(outcome: dict[str, Any]) -> dict[str, Any]:
    return {
        "writes": len(outcome["writes"]),
        "runs": outcome["runs"],
        "findings": gallery.told(outcome),
        "the sweep (s)": outcome["seconds"],
        "a run, median (s)": statistics.median(each["seconds"] for each in outcome["trials"]),
    }
