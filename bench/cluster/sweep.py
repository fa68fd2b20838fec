"""A whole sweep of a correct operator through the creation, growth and deletion of an application."""

from __future__ import annotations

import os
import statistics
from typing import Any

from tests.examples.operators import gallery


def run() -> dict[str, Any]:
    outcome = gallery.sweep("whole_application", f"--jobs={2 * len(os.sched_getaffinity(0))}")
    return {
        "writes": len(outcome["writes"]),
        "runs": outcome["runs"],
        "findings": gallery.told(outcome),
        "the sweep (s)": outcome["seconds"],
        "a run, median (s)": statistics.median(each["seconds"] for each in outcome["trials"]),
    }
