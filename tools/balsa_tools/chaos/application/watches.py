"""Judges whether a program still learns of every change in a range that it watches. Pure.

A program knows of a change if one of its watches has covered the change's revision, or if it has read the key
since.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from balsa_store.client.request_record import COMPACTED, OK, WATCH_CREATE, WATCH_END, Operation, Request
from balsa_tools.chaos.application import trace
from balsa_tools.chaos.application.judgement import bug, doubt, passed, shown
from balsa_tools.chaos.application.trace import Change, History, Read
from balsa_tools.chaos.results.verdicts import Verdict

_FIX_GAP = "start the watch at the revision in the list's header plus one."
_FIX_COMPACTED = (
    "check each response of a watch for a compaction. Then list the keys again, replace the cache, and watch from "
    "the list's revision plus one."
)
_FIX_BROKEN = "when a watch ends, watch again from the revision of its last event plus one."


@dataclass(frozen=True, slots=True)
class Watch:
    creation: Request
    end: Request | None

    @property
    def keys(self) -> Operation:
        return self.creation.operations[0]

    @property
    def first_revision(self) -> int:
        return self.keys.revision or self.creation.revision + 1

    @property
    def is_open(self) -> bool:
        return self.end is None and self.creation.outcome == OK

    @property
    def is_compacted(self) -> bool:
        return COMPACTED in (self.creation.outcome, self.end and self.end.outcome)

    def has_delivered(self, change: Change) -> bool:
        has_lasted = self.end is None or change.revision <= self.end.revision
        is_in_time = self.creation.outcome == OK and self.first_revision <= change.revision and has_lasted
        return is_in_time and trace.contains(self.keys, change.key)


def all_of(requests: Sequence[Request]) -> list[Watch]:
    ends = {(request.member, request.watch): request for request in requests if request.method == WATCH_END}
    creations = (request for request in requests if request.method == WATCH_CREATE)
    return [Watch(creation, ends.get((creation.member, creation.watch))) for creation in creations]


def list_before(watch: Watch, requests: Sequence[Request]) -> Read | None:
    """Return the program's last read of the watched keys before it created the watch."""
    earlier = [
        read
        for read in trace.reads(requests)
        if read.request.time_s < watch.creation.time_s and _lists(read, watch.keys)
    ]
    return earlier[-1] if earlier else None


def _lists(read: Read, keys: Operation) -> bool:
    is_whole = bool(read.operation.range_end) or not keys.range_end
    return is_whole and trace.overlaps(read.operation, keys)


def _missed(keys: Operation, changes: Sequence[Change], requests: Sequence[Request]) -> list[Change]:
    watches = [watch for watch in all_of(requests) if trace.overlaps(watch.keys, keys)]
    unwatched = [
        change
        for change in changes
        if trace.contains(keys, change.key) and not any(watch.has_delivered(change) for watch in watches)
    ]
    latest: dict[tuple[bytes, bytes], Read] = {}
    for read in sorted(trace.reads(requests), key=lambda read: read.revision):
        latest[read.operation.key, read.operation.range_end] = read
    return [
        change
        for change in unwatched
        if not any(
            read.revision >= change.revision and trace.contains(read.operation, change.key)
            for read in latest.values()
        )
    ]


def judge_start(watch: Watch, requests: Sequence[Request], history: History) -> Verdict:
    """Judge a watch whose creation was delayed."""
    listing = list_before(watch, requests)
    if listing is None:
        return passed("it did not list the keys before it watched them")
    if watch.first_revision <= listing.revision + 1 and watch.keys.revision:
        return passed(f"it listed at rev {listing.revision}, and watched from rev {watch.first_revision}")
    gap = history.between(listing.revision + 1, watch.first_revision - 1)
    start = f"from rev {watch.keys.revision}" if watch.keys.revision else "without a revision"
    text = f"it listed {shown(watch.keys.key)} at rev {listing.revision}, and then watched {start}"
    if missed := _missed(watch.keys, gap, requests):
        return bug(f"{text}, so it missed {_named(missed)}", [listing.request, watch.creation], _FIX_GAP)
    if any(trace.contains(watch.keys, change.key) for change in gap):
        return passed("it read the keys again after its watch had begun")
    check = f"give a command that changes a key in {shown(watch.keys.key)} while the program starts."
    return doubt(f"{text}, but nobody wrote in between", check, [listing.request, watch.creation])


def judge_break(watch: Watch, requests: Sequence[Request], history: History, last_revision: int) -> Verdict:
    """Judge what followed the end of a watch, with the changes up to `last_revision`."""
    assert watch.end is not None
    ended_s = watch.end.time_s
    later = [
        other
        for other in all_of(requests)
        if other.creation.time_s >= ended_s and trace.overlaps(other.keys, watch.keys)
    ]
    refused = [other for other in later if other.is_compacted]
    resumed = [other for other in later if other.is_open]
    relisted = [
        read for read in trace.reads(requests) if read.request.time_s >= ended_s and _lists(read, watch.keys)
    ]
    missed = _missed(watch.keys, history.between(watch.end.revision + 1, last_revision), requests)
    is_compacted = bool(refused) or watch.is_compacted
    ending = "was cancelled as compacted" if is_compacted else "was broken"
    text = f"its watch on {shown(watch.keys.key)} {ending} after rev {watch.end.revision}"
    fix = _FIX_COMPACTED if is_compacted else _FIX_BROKEN
    refusals = [request for other in refused[:2] for request in (other.creation, other.end) if request]
    evidence = [watch.creation, watch.end, *refusals, *(other.creation for other in resumed[:1])]
    loss = f", so it missed {_named(missed)}" if missed else ""

    if not resumed and not relisted:
        reaction = "it neither listed nor watched again"
        if len(refused) > 1:
            reaction = f"it asked {len(refused)} times for a compacted revision"
        return bug(f"{text}, and {reaction}{loss}", evidence, fix)
    if not missed:
        if is_compacted and not relisted and list_before(watch, requests):
            skipped = f"it went on from rev {resumed[0].first_revision} without listing the keys again"
            check = f"give a command that changes a key in {shown(watch.keys.key)}."
            return doubt(f"{text}, and {skipped}, but nobody had changed them", check, evidence)
        if resumed:
            return passed(
                "it listed the keys and watched again" if relisted else "it watched again without a gap"
            )
        check = "let the command check that the program notices a later change."
        return doubt(f"{text}; it read the keys, but has not watched again", check, evidence)
    reaction = f"it went on from rev {resumed[0].first_revision}" if resumed else "it did not watch again"
    text = f"{text}, and {reaction}{loss}"
    if (
        list_before(watch, requests) is None
    ):  # It keeps no copy of the keys, and may use events only as hints.
        return doubt(text, "let the command check that the program has handled every change.", evidence)
    return bug(text, evidence, fix)


def _named(changes: Sequence[Change]) -> str:
    first = f"the change of {shown(changes[0].key)} at rev {changes[0].revision}"
    return first if len(changes) == 1 else f"{first} and {len(changes) - 1} more"
