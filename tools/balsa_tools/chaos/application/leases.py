"""Judges what a program does after a lease has expired with its key. Pure.

A key with a lease is a *role* if the program keeps it all the time, as a leader or a registered service does. It is
a *claim* if the program takes it for one piece of work. The writes that depend on a role are found by experiment: a
second start of the program, while the first one's key still exists, does not make them. The writes that depend on a
claim are those that happen only while one is held.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from balsa_store.client.request_record import EXPIRED, Request
from balsa_tools.chaos.application import trace
from balsa_tools.chaos.application.habits import Habits, Window, shape
from balsa_tools.chaos.application.judgement import bug, doubt, passed, shown
from balsa_tools.chaos.application.trace import Change, History, Write
from balsa_tools.chaos.results.verdicts import Verdict

_IN_FLIGHT_S = 1.0  # A write that arrives this soon after the silence may have been sent before the expiry.
_MARGIN = 1.5  # A write counts as absent after this many times its longest interval.
_LEAST_CLAIMS = 2
_LEAST_TICKS = 3
_MOST_WRITES_PER_CLAIM = 4
_FENCE = "write in a transaction that compares the create revision of {key}, so that the store rejects a late write"
_FIX_ROLE = (
    f"stop the work when the lease ends, and campaign again. Also {_FENCE.format(key='the leased key')}."
)


def roles(requests: Sequence[Request], history: History, before_s: float) -> list[Write]:
    """Return the puts of the keys that have existed since `before_s` with a lease that the program renews."""
    renewed = {request.lease for request in requests if request.method == "LeaseKeepAlive"}
    held: dict[bytes, Write] = {}
    for write in trace.writes(requests):
        is_early = write.lease in renewed and write.request.time_s < before_s
        if is_early and history.deletion(write.key, write.revision) is None:
            held.setdefault(write.key, write)
    return list(held.values())


def ttl_s(lease: int, requests: Sequence[Request]) -> int:
    return max((request.ttl_s for request in requests if request.lease == lease), default=0)


def of_the_role(habits: Habits, without_role: Window) -> set[bytes]:
    """Return the families of keys that the program writes only while it has its role."""
    written = {habits.family(write.key) for write in trace.writes(without_role.requests)}
    return {
        family
        for family, writes in habits.families.items()
        if family not in written
        and not writes[0].lease
        and len(writes) > 1
        and _MARGIN * max(habits.intervals_s(family)) < without_role.seconds
    }


def judge_role(
    role: Write,
    expiry: Change,
    healed_s: float,
    requests: Sequence[Request],
    habits: Habits,
    own: Collection[bytes],
) -> Verdict:
    """Judge the requests after a role's key has expired. `own` has the families that depend on the role."""
    later = [write for write in trace.writes(requests) if write.revision > expiry.revision]
    regained = next((write for write in later if write.lease and shape(write.key) == shape(role.key)), None)
    unfenced = [
        write
        for write in later
        if habits.family(write.key) in own
        and (regained is None or write.revision < regained.revision)
        and not write.compared_keys() - {write.key}
    ]
    late = [write for write in unfenced if write.request.time_s > healed_s + _IN_FLIGHT_S]
    told = [request for request in requests if request.lease == role.lease and request.outcome == EXPIRED]
    evidence = [role.request, *told[:1]]
    text = f"{shown(role.key)} expired with its lease at rev {expiry.revision}"
    fence = _FENCE.format(key="the leased key")
    if late:
        last = late[-1]
        after_s = last.request.time_s - healed_s
        writing = (
            f"it was still writing {shown(last.key)} {after_s:.1f} s after it could reach the store again"
        )
        requests = [*evidence, late[0].request, *([last.request] if len(late) > 1 else [])]
        return bug(f"{text}, and {writing}. It writes that key only as the holder", requests, _FIX_ROLE)
    if regained is None and not own:
        fix = "when a lease ends, get a new lease and put the key again, or exit."
        return bug(f"{text}, and it kept running without putting the key again", evidence, fix)
    if regained is None:
        check = "let the command check that the program's work goes on."
        return doubt(
            f"{text}; it stopped its writes as the holder, but did not take the key again", check, evidence
        )
    if blind := [write for write in unfenced if not write.compared_keys()]:
        landed = f"a write of {shown(blind[0].key)} that was under way was applied at rev {blind[0].revision}"
        check = f"if only the holder may write that key, {fence}."
        return doubt(f"{text}, and {landed}", check, [*evidence, blind[0].request])
    return passed("it made no unfenced write without its lease, and took a new one")


def timers_s(habits: Habits, own: Collection[bytes]) -> dict[bytes, float]:
    """Return the interval of each family that the holder of a role writes by a timer."""
    rhythms_s = {
        family: habits.rhythm_s(family, _LEAST_TICKS) for family in own if habits.writes_unasked(family)
    }
    return {family: rhythm_s for family, rhythm_s in rhythms_s.items() if rhythm_s}


def judge_second_term(role: Write, idle: Window, habits: Habits, own: Collection[bytes]) -> Verdict | None:
    """Return a bug if the timer of an expired role still runs beside that of the role's next term."""
    unfenced = [write for write in trace.writes(idle.requests) if not write.compared_keys() - {write.key}]
    for family, rhythm_s in timers_s(habits, own).items():
        writes = [write for write in unfenced if habits.family(write.key) == family]
        usual = idle.seconds / rhythm_s
        if usual >= _LEAST_TICKS and len(writes) > _MARGIN * usual + 1:
            text = (
                f"{shown(role.key)} expired with its lease, and it took a new one, but it then wrote "
                f"{shown(family)} {len(writes)} times in {idle.seconds:.1f} s instead of {usual:.0f} times, so "
                "the work of the expired lease still runs"
            )
            return bug(text, [role.request, *(write.request for write in writes[:3])], _FIX_ROLE)
    return None


def claims(habits: Habits) -> dict[bytes, set[bytes]]:
    """Map each family of claims to the families that are written only under such a claim."""
    history = habits.history
    protected = {}
    for family, puts in habits.families.items():
        taken = [put for put in puts if put.lease and history.at(put.key, put.revision - 1) is None]
        if len(taken) < _LEAST_CLAIMS or not any(history.deletion(put.key, put.revision) for put in taken):
            continue
        protected[family] = {
            other
            for other, writes in habits.families.items()
            if not writes[0].lease
            and len(taken) - 1 <= len(writes) <= _MOST_WRITES_PER_CLAIM * len(taken)
            and all(
                _is_claimed(write, taken, history) for write in writes if write.revision > taken[0].revision
            )
            # The writes of an independent timer can all fall into claims by chance.
            and (habits.rhythm_s(other) is None or habits.rhythm_s(family) is not None)
            and any(write.revision > taken[0].revision for write in writes)
        }
    return {family: others for family, others in protected.items() if others}


def _is_claimed(write: Write, taken: Sequence[Write], history: History) -> bool:
    # The same transaction may give the claim up, so the revision before it counts.
    earlier = (put for put in reversed(taken) if put.revision < write.revision)
    return any(history.at(put.key, write.revision - 1) for put in earlier)


def judge_claim(
    claim: Write, expiry: Change, requests: Sequence[Request], habits: Habits, own: Collection[bytes]
) -> Verdict:
    """Judge the requests after a claim has expired. `own` has the families that are written under a claim."""
    writes = trace.writes(requests)
    taken = [
        write for write in writes if write.lease and habits.family(write.key) == habits.family(claim.key)
    ]
    for write in writes:
        is_late = write.revision > expiry.revision and habits.family(write.key) in own
        if is_late and not write.compared_keys() and not _is_claimed(write, taken, habits.history):
            text = (
                f"{shown(claim.key)} expired with its lease at rev {expiry.revision}, and it still wrote "
                f"{shown(write.key)} at rev {write.revision}, when another worker could have held that claim"
            )
            return bug(text, [claim.request, write.request], f"{_FENCE.format(key='the claim')}.")
    return passed("it made no unfenced write without its claim")
