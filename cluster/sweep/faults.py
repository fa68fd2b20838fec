"""The faults of a sweep: which there are for a scenario, their order, and their names. Pure."""

from __future__ import annotations

import re
import zlib
from collections.abc import Container, Iterator, Mapping, Sequence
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
DOWN, RACE, OVERLAP = "down", "race", "overlap"
WORDS = {
    KILL: "killed after {}",
    LOSE: "no answer to {}",
    CONFLICT: "409 Conflict for {}",
    THROTTLE: "429 Too Many Requests for {}",
    FAIL: "500 for {}",
    HOLD: "watch held back from {} on",
    BREAK: "watches broken with 410 from {} on",
    STALE: "restarted on the view before {}",
    DOWN: "down after {} until the scenario's next change",
    RACE: "another writer just before {}",
    OVERLAP: "paused before {} while a second instance took over",
}
MAX_BREAKS = 30
# The lower, the sooner. Published bugs are mostly of stale views and crashes, and few need a particular status.
_RANKS = {
    KILL: 1,
    BREAK: 1,
    RACE: 2,
    FAIL: 3,
    DOWN: 4,
    OVERLAP: 5,
    CONFLICT: 4,
    STALE: 5,
    HOLD: 6,
    LOSE: 6,
    THROTTLE: 7,
}
_RANKS_BY_VERB = {
    (STALE, "delete"): 0,
    (STALE, "deletecollection"): 0,
    (LOSE, "create"): 2,
    (HOLD, "create"): 2,
}


@dataclass(frozen=True, slots=True)
class Fault:
    """A fault at the operator's write `number`, which is `point`; or, for BREAK, at the scenario's change
    `number`.
    """

    kind: str
    number: int
    point: Point | None = None

    def __str__(self) -> str:
        return f"{self.kind}@{self.number}"

    @property
    def family(self) -> str:
        """Return the fault's family. An operator that is slow to recover from one fault of a family is slow with
        the others too.
        """
        return FAIL if self.kind in (LOSE, CONFLICT, THROTTLE) else self.kind

    def lasting_name(self) -> str:
        """Name the fault by its target, for an operator whose writes come in no fixed order."""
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
        for kind in _kinds(write, watched, len(changes))
    ]
    breaks = [Fault(BREAK, number) for number, resource in enumerate(changes, 1) if resource in watched]
    return sorted([*breaks[:MAX_BREAKS], *found], key=_rank)


def _kinds(write: Write, watched: frozenset[Resource], changes: int) -> Iterator[str]:
    """Yield the kinds of fault that Kubernetes could cause at this write. A conflict, for example, needs a write
    that names a resourceVersion.
    """
    yield from (KILL, LOSE, THROTTLE, FAIL, STALE, OVERLAP)
    if write.change < changes:
        yield DOWN
    if write.target.verb in ("update", "patch") and not write.target.subresource:
        yield RACE
    if write.conditional:
        yield CONFLICT
    if write.target.place.resource in watched:
        yield HOLD


def _rank(fault: Fault) -> int:
    return _RANKS_BY_VERB.get(
        (fault.kind, fault.point.target.verb if fault.point else ""), _RANKS[fault.kind]
    )


def one_of_each_sort(
    faults: Sequence[Fault], writes: Mapping[Point, Write], named: Container[Fault] = ()
) -> list[Fault]:
    """Keep the first of the faults that test the same code in the same way, and those that were `named`."""
    first: dict[object, Fault] = {}
    for each in faults:
        first.setdefault(_sort(each, writes), each)
    return [each for each in faults if each in named or first[_sort(each, writes)] is each]


def _sort(fault: Fault, writes: Mapping[Point, Write]) -> tuple[object, ...]:
    if fault.point is None:
        return fault.kind, fault.number
    write, target = writes[fault.point], fault.point.target
    if fault.kind == STALE:  # only the objects that are watched get the older view
        return STALE, write.view
    if fault.kind == THROTTLE:  # a client library repeats the request, or else it is an error like 500
        return THROTTLE, target.verb
    shape = write.fields or re.sub(r"\d+", "", target.place.name)
    return fault.kind, write.change, target.verb, target.place.resource, target.subresource, shape


def last_kills(faults: Sequence[Fault], writes: Mapping[Point, Write]) -> set[Fault]:
    """Return the last kill after each change. What an operator has forgotten shows only in later steps."""
    kills = sorted((each for each in faults if each.kind == KILL), key=lambda each: each.number)
    return set({writes[each.point].change: each for each in kills if each.point}.values())


def of_shard(faults: Sequence[Fault], writes: Mapping[Point, Write], shard: int, shards: int) -> list[Fault]:
    """Return the faults of one shard. They are divided by properties that are the same on every machine, which the
    order of an operator's writes is not.
    """

    def key(fault: Fault) -> object:
        if fault.point is None or fault.kind in (STALE, THROTTLE):
            return fault.kind, fault.point is None and fault.number
        return (
            fault.kind,
            writes[fault.point].change,
            fault.point.target.verb,
            fault.point.target.place.resource,
        )

    return [each for each in faults if zlib.crc32(repr(key(each)).encode()) % shards == shard - 1]


def check(only: Sequence[str]) -> None:
    for each in only:
        if each.partition("@")[0] not in WORDS:
            raise BadPlan(
                f"--only {each}: a fault is KIND or KIND@WRITE, and the kinds are {', '.join(WORDS)}"
            )


def chosen(faults: Sequence[Fault], only: Sequence[str]) -> list[Fault]:
    """Return the faults that match a name in `only`, or all if it is empty. Raises BadPlan for a name with `@` that
    matches none.
    """

    def fits(fault: Fault, name: str) -> bool:
        return name in (fault.kind, fault.lasting_name()) or fnmatchcase(str(fault), name)

    for name in only:
        if "@" in name and not any(fits(each, name) for each in faults):
            others = ", ".join(str(each) for each in faults if each.kind == name.partition("@")[0])
            raise BadPlan(
                f"--only {name}: this scenario has no such fault; of its kind there are: {others or 'none'}"
            )
    return [each for each in faults if not only or any(fits(each, name) for name in only)]
