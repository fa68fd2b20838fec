"""The faults of a sweep: which there are for a scenario, their order, and their names. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase

from cluster.sweep.names import Resource
from cluster.sweep.settings import BadPlan
from cluster.sweep.writes import Point, Write

KILL, LOSE, CONFLICT, THROTTLE, FAIL, HOLD, BREAK, STALE = (
    "kill",
    "lose",
    "409",
    "429",
    "500",
    "hold",
    "410",
    "stale",
)
WORDS = {
    KILL: "killed after {}",
    LOSE: "no answer to {}",
    CONFLICT: "409 Conflict for {}",
    THROTTLE: "429 Too Many Requests for {}",
    FAIL: "500 for {}",
    HOLD: "watch held back from {} on",
    BREAK: "watches broken with 410 from {} on",
    STALE: "restarted on the view before {}",
}
MAX_BREAKS = 30
# The lower, the sooner. Published bugs are mostly of stale views and crashes, and few need a particular status.
_RANKS = {KILL: 1, BREAK: 1, FAIL: 3, CONFLICT: 4, STALE: 5, HOLD: 6, LOSE: 6, THROTTLE: 7}
_RANKS_BY_VERB = {
    (STALE, "delete"): 0,
    (STALE, "deletecollection"): 0,
    (LOSE, "create"): 2,
    (HOLD, "create"): 2,
}


@dataclass(frozen=True, slots=True)
class Fault:
    """At the operator's write `number`, which is `point`; or for BREAK at the scenario's change `number`."""

    kind: str
    number: int
    point: Point | None = None

    def __str__(self) -> str:
        return f"{self.kind}@{self.number}"

    @property
    def family(self) -> str:
        """An operator that gets over one fault of a family only slowly does so with the others."""
        return FAIL if self.kind in (LOSE, CONFLICT, THROTTLE) else self.kind

    def lasting_name(self) -> str:
        """Name it by its target, for an operator whose writes come in no fixed order."""
        if self.point is None:
            return str(self)
        target = self.point.target
        where = "/".join(filter(None, (target.place.resource[1], *target.place[1:], target.subresource)))
        return f"{self.kind}@{target.verb}:{where}:{self.point.occurrence}"

    def shown(self, kinds: Mapping[Resource, str]) -> str:
        if self.point is None:
            return WORDS[self.kind].format(f"the scenario's change {self.number}")
        return WORDS[self.kind].format(f"write {self.number} ({self.point.target.shown(kinds)})")


def plan(
    writes: Mapping[Point, Write], changes: Sequence[Resource], watched: frozenset[Resource]
) -> list[Fault]:
    """List all faults, the likeliest first. `changes` are the scenario's; the operator watches `watched`."""
    found = [
        Fault(kind, number, point)
        for number, (point, write) in enumerate(writes.items(), 1)
        for kind in _kinds(write, watched)
    ]
    breaks = [Fault(BREAK, number) for number, resource in enumerate(changes, 1) if resource in watched]
    return sorted([*breaks[:MAX_BREAKS], *found], key=_rank)


def _kinds(write: Write, watched: frozenset[Resource]) -> Iterator[str]:
    """Only what Kubernetes can do: a conflict needs a write that names a resourceVersion."""
    yield from (KILL, LOSE, THROTTLE, FAIL, STALE)
    if write.conditional:
        yield CONFLICT
    if write.target.place.resource in watched:
        yield HOLD


def _rank(fault: Fault) -> int:
    return _RANKS_BY_VERB.get(
        (fault.kind, fault.point.target.verb if fault.point else ""), _RANKS[fault.kind]
    )


def check(only: Sequence[str]) -> None:
    for each in only:
        if each.partition("@")[0] not in WORDS:
            raise BadPlan(
                f"--only {each}: a fault is KIND or KIND@WRITE, and the kinds are {', '.join(WORDS)}"
            )


def chosen(faults: Sequence[Fault], only: Sequence[str]) -> list[Fault]:
    """Raises BadPlan for a name that fits none."""

    def fits(fault: Fault, name: str) -> bool:
        return name in (fault.kind, fault.lasting_name()) or fnmatchcase(str(fault), name)

    for name in only:
        if "@" in name and not any(fits(each, name) for each in faults):
            others = ", ".join(str(each) for each in faults if each.kind == name.partition("@")[0])
            raise BadPlan(
                f"--only {name}: this scenario has no such fault; of its kind there are: {others or 'none'}"
            )
    return [each for each in faults if not only or any(fits(each, name) for name in only)]
