"""How much slower than usual this machine is, for waits that are not tried again and so cannot learn it.

Only the standard library is used, so that a cluster can be stopped where nothing is installed any more.
"""

from __future__ import annotations

import os
import time
from pathlib import Path

MOST_SLOWDOWN = 20.0
_SCHEDSTAT = Path("/proc/self/schedstat")


def stretched(timeout_s: float) -> float:
    """Return a timeout that allows for as much work now as `timeout_s` does on an idle machine."""
    return timeout_s * slowdown()


def slowdown() -> float:
    """Estimate how many seconds a process needs to get one second of CPU time."""
    return min(max(1.0, os.getloadavg()[0] / (os.cpu_count() or 1), _own_slowdown()), MOST_SLOWDOWN)


def _own_slowdown() -> float:
    """A cgroup's CPU quota does not show in the load average, but in how long this process had to wait to run."""
    try:
        ran_ns, waited_ns = map(int, _SCHEDSTAT.read_text().split()[:2])
    except (OSError, ValueError):
        return 1.0
    return (ran_ns + waited_ns) / ran_ns if ran_ns else 1.0


class Deadline:
    """The end of a long wait, which moves away when the machine gets busy meanwhile."""

    def __init__(self, timeout_s: float) -> None:
        self._left_s = timeout_s
        self._looked_at = time.monotonic()

    def has_passed(self) -> bool:
        now = time.monotonic()
        self._left_s -= (now - self._looked_at) / slowdown()
        self._looked_at = now
        return self._left_s < 0
