"""What a program has all the time while no fault is in force, and so has to have again after one. Pure."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from balsa_store.client.request_record import EXPIRED, Request
from balsa_tools.chaos.application import leases, trace, watches
from balsa_tools.chaos.application.habits import Window, directory, generic, shape
from balsa_tools.chaos.application.judgement import bug, doubt, shown
from balsa_tools.chaos.application.leases import MAX_TTL_S, Holding
from balsa_tools.chaos.application.trace import History
from balsa_tools.chaos.application.watches import Aim, View, Watch
from balsa_tools.chaos.results.verdicts import Verdict

type Chore = tuple[str, bytes]  # the kind of an operation, and the shape of its key

_LEAST_REPETITIONS = 3  # of a chore in the idle time
_FIX_ROLE = "when a lease ends or its renewal fails, get a new lease and put the key again, or exit."


@dataclass(frozen=True, slots=True)
class Role:
    """The leased keys of one directory. Their names and their holders may change."""

    example: Holding
    count: int
    holders: int  # how many instances have one of the keys
    ttl_s: int
    is_renewed: bool  # Otherwise the program puts its keys again.

    @property
    def name(self) -> bytes:
        return generic(self.example.change.key)

    def among(self, holdings: Iterable[Holding]) -> list[Holding]:
        own = directory(self.example.change.key)
        return [holding for holding in holdings if directory(holding.change.key) == own]

    def kept_since(self, holdings: Iterable[Holding], since_s: float) -> list[Holding]:
        """Return the keys for which the program still cares. A key outlasts its last renewal by its TTL."""
        if self.ttl_s > MAX_TTL_S:
            return self.among(holdings)
        return [
            holding
            for holding in self.among(holdings)
            if ((holding.renewed_s or 0.0) if self.is_renewed else holding.request.time_s) >= since_s
        ]


@dataclass(frozen=True, slots=True)
class Normal:
    watches: Mapping[Aim, Watch]  # Every instance has these.
    some_watches: Mapping[Aim, Watch]  # Only some instances have these, such as a leader or its standbys.
    roles: Sequence[Role]
    chores: frozenset[Chore]  # what the program does periodically by itself
    changing: frozenset[Aim] = frozenset()  # Somebody has changed the keys of these watches.

    @classmethod
    def observed(
        cls, views: Sequence[View], holdings: Sequence[Holding], history: History, revision: int, idle: Window
    ) -> Normal:
        """Describe a program that has run without a fault since a revision. `idle` is the end of that time."""
        lasting = [{watch.aim: watch for watch in view.watches if watch.is_open} for view in views]
        anywhere = {aim: watch for of_one in lasting for aim, watch in of_one.items()}
        everywhere = {
            aim: watch for aim, watch in anywhere.items() if all(aim in of_one for of_one in lasting)
        }
        by_directory = defaultdict(list)
        put_again = {write.key for write in trace.writes(idle.requests)}
        for holding in held_since(holdings, history, revision):
            if holding.renewed_s is not None or holding.change.key in put_again:
                by_directory[directory(holding.change.key)].append(holding)
        changes = history.between(revision + 1, history.revision)
        repeated = Counter(chores_in(idle.requests))
        return cls(
            everywhere,
            {aim: watch for aim, watch in anywhere.items() if aim not in everywhere},
            [_role(held) for held in by_directory.values()],
            frozenset(chore for chore, count in repeated.items() if count >= _LEAST_REPETITIONS * len(views)),
            frozenset(aim for aim, watch in everywhere.items() if View.changes_of(watch.keys, changes)),
        )

    @property
    def ttl_s(self) -> int:
        """Return how long it can take until the program's present leases have expired."""
        return min(max((role.ttl_s for role in self.roles), default=0), MAX_TTL_S)


def held_since(holdings: Iterable[Holding], history: History, revision: int) -> list[Holding]:
    return [
        holding
        for holding in holdings
        if history.at(holding.change.key, revision) and not history.deletion(holding.change.key, revision)
    ]


def _role(held: Sequence[Holding]) -> Role:
    return Role(
        held[0],
        len(held),
        len({holding.session for holding in held}),
        max(holding.ttl_s for holding in held),
        all(holding.renewed_s is not None for holding in held),
    )


def chores_in(requests: Iterable[Request]) -> Iterator[Chore]:
    for request in requests:
        yield from (
            (step.kind, shape(step.key)) for step in request.operations if step.kind in ("get", "put")
        )


def judge_role(
    role: Role, requests: Sequence[Request], history: History, revision: int, since_s: float
) -> Verdict | None:
    """Say what is wrong with a role, which the program has had at `revision` and must care for since `since_s`."""
    holdings = leases.holdings(requests, history)
    kept = role.kept_since(holdings, since_s)
    if len(kept) >= role.count:
        return None
    own = directory(role.name)
    puts = [write.request for write in trace.writes(requests) if write.lease and directory(write.key) == own]
    told = [request for request in requests if request.outcome == EXPIRED]
    evidence = [*puts[-1:], *told[:1]] or [request for request in requests if request.fault][:2]
    if len(role.among(holdings)) >= role.count:
        return bug(f"it no longer renews the lease of {shown(role.name)}", evidence, _FIX_ROLE)
    gone = [change for change in history.between(revision + 1, history.revision) if change.value is None]
    ends = [change.revision for change in gone if directory(change.key) == own]
    text = f"it kept running without its leased key {shown(role.name)}"
    if puts and ends:
        text = f"{shown(role.name)} was gone at rev {ends[-1]}, and it kept running without putting the key again"
    # With etcd's recipe for locks, a contender learns that its key is gone only when the keys before it are.
    is_queue = all(holding.change.key.endswith(b"/%x" % holding.change.lease) for holding in kept)
    if is_queue and held_since(kept, history, revision):
        return doubt(text, "let a contender that waits for a lock also watch its own lease.", evidence)
    return bug(text, evidence, _FIX_ROLE)


def judge_watches(
    usual: Watch, view: View, history: History, since_s: float, revision: int, *, needs_change: bool
) -> list[Verdict]:
    """Judge an instance's watches of an aim that have broken since `since_s`, with the changes up to `revision`."""
    own = view.of(usual.aim)
    broken: dict[tuple[bytes, bytes], Watch] = {}
    for watch in own:
        if watch.has_broken_since(since_s):
            broken.setdefault((watch.keys.key, watch.keys.range_end), watch)
    # A watch on a key such as /sessions/17 may have been replaced by one on /sessions/18.
    known = {watch.keys.key for watch in own if watch.creation.time_s < since_s}
    has_moved = any(watch.is_open and watch.keys.key not in known for watch in own)
    judgements = [
        watches.judge_break(watch, view, history, revision, needs_change=needs_change)
        for watch in broken.values()
        if view.open_on(watch.keys) or not has_moved
    ]
    if not judgements and not any(watch.is_open for watch in own) and not view.open_on(usual.keys):
        evidence = [request for watch in own[-1:] for request in (watch.creation, watch.end) if request]
        evidence += [read.request for read in view.reads[-1:] if not own]
        text = f"it kept running without its watch on {shown(usual.aim[0])}"
        return [bug(text, evidence, "if a watch ends or cannot be created, create it again, or exit.")]
    return judgements
