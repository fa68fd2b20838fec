"""Take both sides through a scenario, find the first step after which they differ, and shrink the steps to it."""

from __future__ import annotations

import itertools
import re
import time
from contextlib import suppress
from typing import NamedTuple

from tests.peers.api.comparing import differences
from tests.peers.api.sides import Sides, client_of
from tests.peers.controllers import known
from tests.peers.controllers.actor import Actor
from tests.peers.controllers.drawing import Step
from tests.peers.controllers.mirror import Mirror
from tests.waiting import until

QUIET_S = 0.5
"""A side is at rest when none of the scenario's objects has changed for so long."""
CAREFUL_QUIET_S = 1.5
"""Likewise in a replay. Some of Kubernetes' controllers gather changes for a second."""
AGREE_TIMEOUT_S = 14.0
"""The sides may differ for so long. A Job waits 10 s after a failed pod."""
WAKE_AFTER_S = 2.0
"""Kubernetes leaves some statuses stale until its next resync, such as a budget's after its workload is scaled. So
its controllers are woken when the sides have differed for so long. Balsa's never are."""
REPLAYS = 2
MAX_SHRINKING_TRIES = 8

_numbers = itertools.count()


class Difference(NamedTuple):
    steps: list[Step]
    lines: list[str]

    def is_like(self, other: Difference | None) -> bool:
        return other is not None and bool(self._paths() & other._paths())

    def _paths(self) -> set[str]:
        return {re.split(r": ", line, maxsplit=1)[0] for line in self.lines}


class Players(NamedTuple):
    sides: Sides
    mirrors: tuple[Mirror, Mirror]

    def evaluate(self, steps: list[Step]) -> tuple[Difference | None, int]:
        """Return the first difference that replays show too, and how many steps ended alike before it.

        Controllers race with each other and draw lots, so Kubernetes does not always agree with itself.
        """
        found = self.play(steps, QUIET_S)
        alike = len(steps) if found is None else len(found.steps) - 1
        if found and all(found.is_like(self.play(found.steps, CAREFUL_QUIET_S)) for _ in range(REPLAYS)):
            return found, alike
        return None, alike

    def shrink(self, found: Difference) -> Difference:
        """Leave out one step after the other, as far as the difference stays."""
        for place in list(reversed(range(len(found.steps) - 1)))[:MAX_SHRINKING_TRIES]:
            shorter = self.play(found.steps[:place] + found.steps[place + 1 :], QUIET_S)
            if shorter is not None and found.is_like(shorter):
                found = shorter
        return found

    def play(self, steps: list[Step], quiet_s: float) -> Difference | None:
        """Return the first difference that lasts."""
        namespace = f"scenario{next(_numbers):05}"
        nodes = 2 if any("DaemonSet" in step for step in steps) else 1
        with client_of(self.sides.real) as real, client_of(self.sides.ours) as ours:
            actors = [Actor(*each, namespace, nodes) for each in zip((real, ours), self.mirrors, strict=True)]
            try:
                for count, step in enumerate(steps, 1):
                    for actor in actors:
                        actor.take(step)
                    if lines := _lasting(actors, quiet_s):
                        return Difference(steps[:count], lines)
                return None
            finally:
                for actor in actors:
                    actor.leave()


def _lasting(actors: list[Actor], quiet_s: float) -> list[str]:
    """Wait until both sides are at rest and agree, and return their differences if they never do."""
    began = time.monotonic()

    def look() -> list[str]:
        return known.unexplained(differences(*(each.picture() for each in actors)))

    def is_at_rest() -> bool:
        return (
            time.monotonic() - max(began, *(each.mirror.changed_at[each.namespace] for each in actors))
            > quiet_s
        )

    def agree_within(timeout_s: float) -> bool:
        with suppress(AssertionError):
            return until(lambda: is_at_rest() and not look(), timeout_s=timeout_s)
        return False

    if not agree_within(quiet_s + WAKE_AFTER_S):
        actors[0].wake()
        agree_within(AGREE_TIMEOUT_S)
    return look()
