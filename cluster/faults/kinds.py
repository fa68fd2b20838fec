"""The kinds of faults, and one fault as the supervisor holds it. Pure."""

from __future__ import annotations

import errno
from dataclasses import dataclass
from typing import Any

MAX_LEASE_S = 24 * 3600.0
MAX_DELAY_S = 60.0
MAX_OFFSET_S = 3650 * 24 * 3600.0
POD_KILL = "pod-kill"
DIRECTIONS = ("both", "in", "out")
DNS_MODES = ("fail", "silent")


@dataclass(frozen=True, slots=True)
class Kind:
    """`component`: the only one that it can strike. `options`: those of a plan that only this kind has."""

    component: str = ""
    options: tuple[str, ...] = ()
    kills: bool = False


KINDS = {
    "kill": Kind(kills=True),
    "pause": Kind(),
    "partition": Kind(options=("direction",)),
    "slow-network": Kind(options=("delay",)),
    "slow-disk": Kind("store", ("delay",)),
    "full-disk": Kind("store"),
    "clock": Kind(options=("offset",)),
    "node-loss": Kind("node", kills=True),
    "dns": Kind("node", ("mode",)),
    POD_KILL: Kind(options=("namespace",)),
}


@dataclass(frozen=True, slots=True)
class Fault:
    kind: str
    delay_s: float = 0.0
    offset_s: float = 0.0
    direction: str = "both"
    mode: str = "fail"

    def hooks(self) -> dict[str, Any]:
        """What a process is told: arguments of `store.component.faults.Faults`."""
        by_kind: dict[str, dict[str, Any]] = {
            "partition": {"deaf": self.direction != "out", "mute": self.direction != "in"},
            "node-loss": {"deaf": True, "mute": True},
            "slow-network": {"delay_s": self.delay_s},
            "slow-disk": {"sync_delay_s": self.delay_s},
            "full-disk": {"disk_error": errno.ENOSPC},
            "clock": {"clock_ahead_s": self.offset_s},
            "dns": {"dns": self.mode},
        }
        return {name: value for name, value in by_kind.get(self.kind, {}).items() if value}

    def __str__(self) -> str:
        details = [
            f"{self.delay_s * 1000:.0f} ms" if self.delay_s else "",
            f"{self.offset_s:+.0f} s" if self.offset_s else "",
            self.direction if self.direction != "both" else "",
            self.mode if self.kind == "dns" else "",
        ]
        return self.kind + "".join(f" ({each})" for each in details if each)
