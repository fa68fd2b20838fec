"""Makes a running cluster what cluster.json says: its supervisor starts, replaces and ends one process after the
other.

The next one follows when the last can do its work, so that an apiserver always answers and most of the store runs.
A process that ends instead stops the rollout: the others still run as before.
"""

from __future__ import annotations

import time
from typing import Any

from cluster import control
from cluster.client import ClusterClient
from cluster.cluster_spec import ClusterSpec
from cluster.components import COMPONENTS
from cluster.errors import ClusterError, NotRunning, StartFailed
from cluster.home import Home
from cluster.lifecycle import crash_loop
from cluster.lifecycle.progress import Progress
from store.component.overload import Deadline

POLL_INTERVAL_S = 0.05
TIMEOUT_S = 60.0


def check_possible(home: Home) -> None:
    """Raise ClusterError, before anything is written, unless the supervisor can take a change."""
    try:
        control.call(home, {"op": "pending"})
    except NotRunning as error:
        raise ClusterError(
            f"another command is starting or stopping the cluster in {home.root}; try again in a moment"
        ) from error
    except ClusterError as error:
        if "unknown operation" not in str(error):
            raise
        raise ClusterError(
            "the running cluster was started by an older version of Balsa, which cannot change it; "
            "stop it with `balsa down`, then repeat this command"
        ) from error


def roll(home: Home, spec: ClusterSpec, began: float, progress: Progress) -> None:
    """Replace the outdated processes one by one. Raises ClusterError, and what is not done yet stays pending."""
    ask = ClusterClient(home, spec)
    for name in control.call(home, {"op": "pending"})["processes"]:
        control.call(home, {"op": "change", "process": name})
        done = wait(home, ask, name, progress)
        progress.reached(f"{name} {done}", time.monotonic() - began)


def wait(home: Home, ask: ClusterClient, name: str, progress: Progress) -> str:
    """Wait until a process is ready or gone, and return "started" or "ended". Raises StartFailed."""
    deadline = Deadline(TIMEOUT_S)
    while True:
        row = _row(home, name)
        if row is None:
            return "ended"
        if row["state"] != "stopping":
            if row["last_exit"]:
                raise StartFailed(f"{name} cannot start: {crash_loop.last_words(home, name)}")
            if not (missing := COMPONENTS[row["component"]].not_back(ask, name)):
                return "started"
            if deadline.has_passed():
                raise StartFailed(f"{name} is not ready after {TIMEOUT_S:.0f} s: {missing}")
        progress.waiting(name)
        time.sleep(POLL_INTERVAL_S)


def _row(home: Home, name: str) -> dict[str, Any] | None:
    rows = control.call(home, {"op": "status"})["processes"]
    return next((row for row in rows if row["name"] == name), None)
