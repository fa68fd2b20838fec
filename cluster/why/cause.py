"""A cause: what is said about which object, the facts behind it, what it comes from, what to do about it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

MAX_SHOWN = 5  # of causes of the same kind under one object; the others are counted


@dataclass(frozen=True, slots=True)
class Cause:
    about: str  # pod/web-1
    says: str  # reads on after it: "is not ready"
    facts: tuple[str, ...] = ()
    because: tuple[Cause, ...] = ()
    do: tuple[str, ...] = ()
    healthy: bool = False
    log: tuple[str, ...] = ()  # the last lines of a container that has failed

    def next_steps(self) -> list[str]:
        """List what to do about the root causes, each step once."""
        return list(dict.fromkeys(self._steps()))

    def _steps(self) -> Iterator[str]:
        for each in self.because:
            yield from each._steps()
        yield from self.do

    def as_json(self) -> dict[str, Any]:
        return {
            "about": self.about,
            "says": self.says,
            "healthy": self.healthy,
            "facts": list(self.facts),
            **({"log": list(self.log)} if self.log else {}),
            "because": [each.as_json() for each in self.because],
        }


def grouped(causes: Sequence[Cause]) -> tuple[Cause, ...]:
    """Objects that fare alike are told once, with how many more there are; the others are bounded."""
    alike: dict[tuple[object, ...], list[Cause]] = {}
    for cause in causes:
        alike.setdefault((cause.says, cause.facts, *(each.says for each in cause.because)), []).append(cause)
    return tuple(
        replace(first, facts=(*first.facts, f"and {len(more)} more like it")) if more else first
        for first, *more in list(alike.values())[:MAX_SHOWN]
    )
