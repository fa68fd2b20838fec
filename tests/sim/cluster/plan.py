"""Draws from a seed what the user does and what goes wrong. A step stands by itself, so any may be left out."""

from __future__ import annotations

import random
from typing import NamedTuple

from tests.sim.cluster.programs import APISERVERS, CANDIDATES, MEMBERS, NODES

SLOW_STORE = "slow-store"
SLOW_STORE_S = 6.0
HANDOVER = "handover-on-full-nodes"
_CLUSTER_S, _ACTIONS, _PROBES, _FAULTS = 16.0, 11, 6, 6
_STALLS = 4
_STALLED = (*["leader-of-controller-manager"] * 5, "leader-of-scheduler", *APISERVERS[:2], NODES[0])
_STORE_S, _STORE_FAULTS = 14.0, 6
_LENGTHS_S = (0.1, 0.5, 1.0, 1.0, 3.0, 3.0, 6.0)
_BEYOND_A_LEASE_S = 22.0
_BEYOND_A_HEARTBEAT_S = 60.0

_ACTION_WEIGHTS = {
    "create": 2, "scale": 3, "roll-out": 3, "delete": 1.5, "delete-pod": 2, "delete-claim": 2, "drain": 1.5,
    "evict": 1, "own": 2, "delete-namespace": 0.5,
}  # fmt: skip
_MEMBER_FAULTS = (
    "kill",
    "stop",
    "power-loss",
    "crash-at-disk",
    "pause",
    "cut",
    "cut-one-way",
    "delay",
    "skew",
)
_OTHER_FAULTS = ("kill", "stop", "power-loss", "pause", "cut", "cut-one-way", "delay", "skew")


class Step(NamedTuple):
    number: int
    at_s: float
    kind: str
    target: str = ""  # a process, or `leader-of-` and a program; the user's steps have none
    length_s: float = 0.0

    def __str__(self) -> str:
        fault = f" {self.target} for {self.length_s:g} s" if self.target else ""
        return f"step {self.number} at {self.at_s:.2f} s: {self.kind}{fault}"


def of_cluster(seed: int) -> list[Step]:
    rng = random.Random(f"plan {seed}")
    drawn, begin_s = _slow_beginning(rng)
    drawn += [(rng.uniform(0, 3), "create") for _ in range(3)]
    kinds = rng.choices(list(_ACTION_WEIGHTS), list(_ACTION_WEIGHTS.values()), k=_ACTIONS)
    kinds += rng.choices(("write-and-read", "list-and-watch"), k=_PROBES)
    moments = [begin_s + rng.uniform(0, _CLUSTER_S) for _ in kinds]
    drawn += zip(moments, kinds, strict=True)
    for _ in range(rng.randint(_FAULTS // 2, _FAULTS)):
        # A fault does most harm while something is under way.
        drawn.append((max(begin_s, rng.choice(moments) + rng.uniform(-0.3, 0.3)), *_fault(rng)))
    for at_s in rng.sample(moments, _STALLS):
        drawn.append((max(begin_s, at_s - 0.05), "stall", rng.choice(_STALLED), rng.choice(_LENGTHS_S)))
    if rng.random() < 0.3:
        drawn.append((rng.choice(moments), HANDOVER, "leader-of-scheduler", rng.choice(_LENGTHS_S)))
    return _numbered(drawn)


def of_store(seed: int) -> list[Step]:
    rng = random.Random(f"plan {seed}")
    drawn, begin_s = _slow_beginning(rng)
    drawn += [(begin_s + rng.uniform(0, _STORE_S), *_store_fault(rng)) for _ in range(_STORE_FAULTS)]
    return _numbered(drawn)


def _slow_beginning(rng: random.Random) -> tuple[list[tuple], float]:
    """Draw whether the store is slow at first, when nothing else can excuse a request that does not end."""
    if rng.random() < 0.3:
        return [(0.0, SLOW_STORE, "store", SLOW_STORE_S)], SLOW_STORE_S
    return [], 0.0


def _fault(rng: random.Random) -> tuple[str, str, float]:
    length_s, is_long = rng.choice(_LENGTHS_S), rng.random() < 0.3
    match rng.choices(("store", "apiserver", "candidate", "node"), (3, 3, 3, 2))[0]:
        case "store":
            return _store_fault(rng)
        case "apiserver":
            return rng.choice((*_OTHER_FAULTS, "come-and-go")), rng.choice(APISERVERS[:2]), length_s
        case "candidate":
            target = rng.choice(
                ("leader-of-scheduler", "leader-of-controller-manager") * 6 + tuple(CANDIDATES)
            )
            if is_long:
                return (
                    rng.choice(("pause", "pause", "cut", "cut-one-way", "power-loss")),
                    target,
                    _BEYOND_A_LEASE_S,
                )
            return rng.choice((*_OTHER_FAULTS, "kill-at-write", "kill-at-write")), target, length_s
        case _:
            is_lost = is_long and rng.random() < 0.3
            kind = rng.choice((*_OTHER_FAULTS, "kill-at-write"))
            return kind, rng.choice(NODES), _BEYOND_A_HEARTBEAT_S if is_lost else length_s


def _store_fault(rng: random.Random) -> tuple[str, str, float]:
    length_s = rng.choice(_LENGTHS_S)
    if rng.random() < 0.25:
        return rng.choice(("power-loss", "crash-at-disk", "delay", "compact")), "store", min(length_s, 3.0)
    return rng.choice(_MEMBER_FAULTS), rng.choice((*MEMBERS, "leader-of-store", "leader-of-store")), length_s


def _numbered(drawn: list[tuple]) -> list[Step]:
    return [Step(number, *each) for number, each in enumerate(sorted(drawn), start=1)]
