"""The observations of a run, and the verdict that follows from them. Pure. Times are seconds since the
run began."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from statistics import median

from balsa_launcher import outages
from balsa_launcher.errors import EXIT_INTERRUPTED
from balsa_launcher.wording import counted, elapsed, some
from balsa_tools.chaos.consistency import key_rules, situations, summary, words
from balsa_tools.chaos.consistency.records import Violation
from balsa_tools.chaos.consistency.summary import Activity, Checked
from balsa_tools.chaos.consistency.verify import Findings
from balsa_tools.chaos.results import verdicts
from balsa_tools.chaos.results.elections import Election
from balsa_tools.chaos.results.verdicts import Verdict
from balsa_tools.chaos.syntax.planned import EXPECTED_OUTAGE_S

EXIT_HELD, EXIT_VIOLATED, EXIT_BAD_PLAN, EXIT_UNPROVEN = range(4)
MAX_OUTAGES = 10_000  # a check records this many; after that, its last outage grows
MAX_REASON_CHARS = 300
_MAX_NAMED_PODS = 4
_MAX_REASONS = 5  # of one check in one round; the latest replaces the last
_MAX_FAILED = 10  # the tries of one check in one round that are kept as examples
REQUEST, RUN, LOOK = (
    "request",
    "run",
    "look",
)  # a try: of a URL or Service, of the user's code, or at a workload's pods
# The user's code may reach another pod each time, so after a failure it has to pass so often or for so long.
_STEADY_RUNS, _STEADY_S = 8, 4.0
SLOW_FACTOR, SLOW_MARGIN_S = 3.0, 0.05  # a slow answer takes so many times the usual, and so much more
API_NAME = outages.API  # this names the check that every run has
STORE_NAME = outages.STORE  # this replaces it where the cluster is only a store
UNREADABLE = (
    "the API server"  # begins the reason when an object could not be read, which says nothing about it
)
UNRECOVERED = "The cluster had not recovered"
HEADLINES = {
    EXIT_HELD: "Everything held",
    EXIT_VIOLATED: "Something did not hold",
    EXIT_UNPROVEN: "Nothing was proven",
    EXIT_INTERRUPTED: "The run was interrupted",
}


@dataclass(slots=True)
class Outage:
    """An outage of a check, from the first failed attempt, which ended at `noticed_s`, to the next
    successful one.
    """

    from_s: float
    to_s: float
    reason: str
    noticed_s: float = 0.0
    skipped_s: int = 0  # the cluster's time that was skipped during it


@dataclass(slots=True)
class Record:
    """The results of all tries of one check. The last try began at `tried_s`, and `trouble` says why it failed, or
    is empty.
    """

    name: str
    tolerate_s: float | None
    tries: int = 0
    failures: int = 0
    tried_s: float = -1.0
    trouble: str = ""
    outages: list[Outage] = field(default_factory=list)
    slowest_s: dict[int, float] = field(default_factory=dict)  # of good answers, in each second
    asks_api: bool = False  # if true, the check's latency is that of the API server
    is_function: bool = False  # if true, a failure may be worse than an outage
    reasons: list[str] = field(default_factory=list)  # the different ones of the present round
    graceful_tolerate_s: float | None = None  # if set, it replaces `tolerate_s` in rounds of graceful faults
    unit: str = ""  # what a try is; the check of an object has none
    workload: str = ""  # if set, it only has to recover in the rounds that are aimed at another workload
    began_s: float = 0.0  # of the try that is under way
    passes: int = 0  # since its last failure
    failed: list[tuple[float, str]] = field(default_factory=list)  # the first such tries of the present round
    control_tries: int = 0  # while no fault was injected
    control_failures: int = 0

    def note(self, began_s: float, ended_s: float, trouble: str) -> None:
        """Record one try of the check. An empty `trouble` means that it passed."""
        trouble = trouble[:MAX_REASON_CHARS]
        if trouble:
            self.failures += 1
            if len(self.failed) < _MAX_FAILED:
                self.failed.append((began_s, trouble))
            if trouble not in self.reasons:
                self.reasons[_MAX_REASONS - 1 :] = []
                self.reasons.append(trouble)
            if not self.trouble and len(self.outages) < MAX_OUTAGES:
                self.outages.append(Outage(began_s, ended_s, trouble, ended_s))
            self.outages[-1].to_s = ended_s
        else:
            if self.trouble:
                # A request that hung has waited for the outage's end. A usual answer's latency is no part of it.
                has_hung = self.unit != RUN and self.slowest_s and is_slow(ended_s - began_s, self.usual_s())
                self.outages[-1].to_s = ended_s if has_hung else began_s
            self.slowest_s[int(began_s)] = max(self.slowest_s.get(int(began_s), 0.0), ended_s - began_s)
        self.tries, self.tried_s, self.trouble = self.tries + 1, began_s, trouble
        self.passes = 0 if trouble else self.passes + 1

    def is_steady(self) -> bool:
        """Tell whether the check has passed often enough since it last failed."""
        if self.control_failures:  # it is flaky, and may never pass that often
            return not self.trouble
        if self.unit != RUN or self.is_function or not self.outages or self.passes >= _STEADY_RUNS:
            return not self.trouble
        return not self.trouble and self.began_s - self.outages[-1].to_s >= _STEADY_S

    def has_passed(self, from_s: float, to_s: float) -> bool:
        """Tell whether a try that began within the whole seconds of a period has passed."""
        return any(each in self.slowest_s for each in range(int(from_s) + 1, int(to_s) + 1))

    def note_jump(self, since_s: float, seconds: int) -> None:
        """Add skipped seconds of the cluster's time to the check's outage, if that has lasted since `since_s`."""
        if self.trouble and self.outages[-1].from_s <= since_s:
            self.outages[-1].skipped_s += seconds

    def felt(
        self, from_s: float, to_s: float, is_graceful: bool = False, least_tolerate_s: float = 0.0
    ) -> Felt | None:
        """Return for how long the check failed in a period and how long it may, or None if it did not fail."""
        inside = [each for each in self.outages if each.to_s > from_s and each.from_s < to_s]
        failed_s = sum(min(each.to_s, to_s) - max(each.from_s, from_s) for each in inside)
        is_replaced = is_graceful and self.graceful_tolerate_s is not None
        tolerate_s = self.graceful_tolerate_s if is_replaced else self.tolerate_s
        tolerate_s = None if tolerate_s is None else max(tolerate_s, least_tolerate_s)
        skipped_s = sum(each.skipped_s for each in inside)
        kind = _FeltInClusterTime if self.unit == LOOK else Felt
        return kind(self.name, failed_s, inside[0].reason, tolerate_s, skipped_s) if inside else None

    def usual_s(self) -> float:
        """Return the slowest answer of a typical second: the lower quartile, as faults may fill most of a run."""
        ordered = sorted(self.slowest_s.values())
        return ordered[len(ordered) // 4] if ordered else 0.0

    def slowed(self, from_s: float, to_s: float, usual_s: float) -> Slow | None:
        """Return a `Slow` record if the check's answers were slow, compared with `usual_s`, in most seconds of this
        period, and else None.
        """
        seconds = range(int(from_s), int(to_s) + 1)
        took_s = median([self.slowest_s[each] for each in seconds if each in self.slowest_s] or [0.0])
        return Slow(self.name, took_s, usual_s, self.asks_api) if is_slow(took_s, usual_s) else None


def is_slow(took_s: float, usual_s: float) -> bool:
    return took_s >= max(SLOW_FACTOR * usual_s, usual_s + SLOW_MARGIN_S)


@dataclass(frozen=True, slots=True)
class Slow:
    check: str
    took_s: float
    usual_s: float
    is_about_api: bool

    def __str__(self) -> str:
        return f"{self.check} was slow: {self.took_s * 1e3:,.0f} ms instead of {self.usual_s * 1e3:,.0f} ms"


@dataclass(frozen=True, slots=True)
class Felt:
    check: str
    failed_s: float
    reason: str
    tolerate_s: float | None
    skipped_s: int = (
        0  # the cluster's time that was skipped while it failed; only real time counts as failing
    )

    @property
    def length(self) -> str:
        """Say for how long the check failed, in real time and, if some was skipped meanwhile, in cluster time."""
        real = f"{self.failed_s:.1f} s"
        return (
            f"{elapsed(self.failed_s + self.skipped_s)} of cluster time, {real} of real time"
            if self.skipped_s
            else real
        )

    @property
    def is_too_long(self) -> bool:
        return self.tolerate_s is not None and self.failed_s > self.tolerate_s

    @property
    def is_about_api(self) -> bool:
        return self.check in (API_NAME, STORE_NAME) or self.reason.startswith(UNREADABLE)

    def __str__(self) -> str:
        name = f'the check "{self.check}"' if " has " in self.check else self.check
        return f"{name} failed for {self.length} ({self.reason})"


class _FeltInClusterTime(Felt):
    """The absence of pods that take no requests. Their work waits for as long as the cluster's time says."""

    __slots__ = ()

    @property
    def is_too_long(self) -> bool:
        return self.tolerate_s is not None and self.failed_s + self.skipped_s > self.tolerate_s


class _FeltService(Felt):
    """The longest outage of one of the cluster's own services. `reason` tells of the others."""

    __slots__ = ()

    @property
    def is_about_api(self) -> bool:
        return True

    def __str__(self) -> str:
        return ", ".join(filter(None, (outages.describe(self.check, self.failed_s), self.reason)))


@dataclass(slots=True)
class InjectedFault:
    """A fault that was injected, with its targets and times."""

    fault: str
    struck: list[str]
    leader: bool
    from_s: float
    to_s: float
    stopped_pods: list[str] = field(default_factory=list)

    def __str__(self) -> str:
        lasted = f" for {self.to_s - self.from_s:.1f} s" if self.to_s > self.from_s else ""
        text = f"{self.fault} {', '.join(self.struck)}{' (the leader)' if self.leader else ''}{lasted}"
        is_news = self.stopped_pods and "/" not in self.struck[0]
        return f"{text}, which stopped {some(self.stopped_pods, _MAX_NAMED_PODS)}" if is_news else text


@dataclass(slots=True)
class Round:
    number: int
    from_s: float
    to_s: float = 0.0
    blows: list[InjectedFault] = field(default_factory=list)
    felt: list[Felt] = field(default_factory=list)
    recovery_s: float | None = None  # from the end of its last fault until all was well
    remarks: list[str] = field(default_factory=list)
    slow: list[Slow] = field(default_factory=list)
    diverted: int = 0  # requests that fell to a pod which a fault had stopped, and were sent to another

    def add_outages(self, by_service: Mapping[str, Iterable[outages.Span]]) -> None:
        """Add the outages of the cluster's services. They replace what the run's own, coarser check has seen."""
        self.felt = [each for each in self.felt if each.check not in by_service]
        for service, found in by_service.items():
            if lengths_s := sorted(each.length_s for each in outages.within(found, self.from_s, self.to_s)):
                longest_s = lengths_s.pop()
                others = f"and {sum(lengths_s):.1f} s in {counted(len(lengths_s), 'shorter outage')}"
                self.felt.append(_FeltService(service, longest_s, others if lengths_s else "", None))


@dataclass(frozen=True, slots=True)
class Mark:
    """An event of the cluster, for the timeline."""

    at_s: float
    lane: str
    text: str
    is_good: bool


@dataclass(frozen=True, slots=True)
class Call:
    """A workload was seen to call something. Both have their plain names, and `where` has the port too."""

    caller: str
    callee: str
    where: str

    def __str__(self) -> str:
        return f"{self.caller} → {self.where}"


@dataclass(slots=True)
class Outcome:
    seed: int
    began: float  # since the epoch
    seconds: float = 0.0
    replay: str = ""
    rounds: list[Round] = field(default_factory=list)
    checks: list[Record] = field(default_factory=list)
    marks: list[Mark] = field(default_factory=list)
    linearizable_operations: int = 0
    violations: list[str] = field(default_factory=list)
    doubts: list[str] = field(default_factory=list)  # why the run proves less than it should
    interrupted: bool = False
    elections: list[Election] = field(default_factory=list)
    tolerated: list[str] = field(default_factory=list)  # the failures of checks that did not fail the run
    verdicts: list[Verdict] = field(default_factory=list)
    skipped_s: int = 0  # of the cluster's time, in addition to `seconds`
    calls: list[Call] = field(default_factory=list)
    spelled_out: str = ""  # `replay` with the faults and checks that a workload stands for
    checked: list[Checked] = field(default_factory=list)  # the promises of the store and of the API
    evidence: list[Violation] = field(default_factory=list)  # of those that were broken
    activity: list[Activity] = field(default_factory=list)
    remarks: list[str] = field(default_factory=list)  # what was left unchecked on purpose
    first_term: Election | None = None  # the store's, when the run began
    not_checked: list[str] = field(default_factory=list)  # what no check of this run could have noticed
    not_tested: list[str] = field(default_factory=list)  # what real failures do, and these faults did not
    services: list[outages.Availability] = field(default_factory=list)
    is_of_program: bool = False  # the faults struck a program on a temporary store, which has no pods
    failed_api_requests: int = 0  # of the clients whose answers are checked
    reached: dict[str, int] = field(
        default_factory=dict
    )  # how often the store's traffic met each rare situation

    def add_findings(self, findings: Findings) -> None:
        """Add what the check of one history, or of the API, has found."""
        self.add_violations(findings.violations)
        self.failed_api_requests += findings.failed_api_requests
        self.reached = {each: self.reached.get(each, 0) + findings.reached[each] for each in situations.ALL}
        counts = Counter({each.rule: each.count for each in self.checked}) + findings.checked
        self.checked = summary.checked(Findings(self.evidence, counts))
        is_linearizable = all(each.rule != key_rules.RULE for each in self.evidence)
        self.linearizable_operations = counts[key_rules.RULE] if is_linearizable else 0

    def add_violations(self, violations: Iterable[Violation]) -> None:
        """Keep the first violation of each rule."""
        for each in violations:
            if all(each.rule != known.rule for known in self.evidence):
                self.evidence.append(each)
                self.violations.append(summary.sentence(each))

    @property
    def status(self) -> int:
        """Return the command's exit status."""
        if self.interrupted:
            return EXIT_INTERRUPTED
        return EXIT_VIOLATED if self.violations else EXIT_UNPROVEN if self.doubts else EXIT_HELD

    @property
    def headline(self) -> str:
        is_tolerated = self.status == EXIT_HELD and bool(self._check_outages())
        if self.status == EXIT_HELD and (clause := verdicts.reservations(self.verdicts)):
            return f"Nothing failed, but {clause}"
        if self.verdicts and len(self.verdicts) >= len(
            self.rounds
        ):  # outages that a fault intends do not count
            is_tolerated = is_tolerated and any(each.result == verdicts.TOLERATED for each in self.verdicts)
        if self.status == EXIT_UNPROVEN and self.checked and any(each.blows for each in self.rounds):
            return "Not everything could be checked"
        if is_tolerated and self._failed_functions():
            return "A check failed, within the tolerance"
        return HEADLINES[self.status] + (", with outages within the tolerance" if is_tolerated else "")

    def verdict_lines(self) -> list[str]:
        """Return the calls that were seen, and the worst verdict of each fault."""
        seen = ", ".join(map(str, self.calls))
        return [*([f"  seen: {seen}"] if seen else []), *verdicts.lines(self.verdicts)]

    def checked_lines(self) -> list[str]:
        """Return a line for each promise that was checked. One that was broken is followed by its evidence."""
        evidence = {each.rule: [f"    {line}" for line in words.lines(each)] for each in self.evidence}
        return [line for each in self.checked for line in (f"  {each}", *evidence.get(each.rule, ()))]

    def account_lines(self) -> list[str]:
        """Return what the check marks leave out: rules that met nothing, failed requests, and outages."""
        idle = summary.not_exercised(self.checked)
        lines = [f"not exercised: {', '.join(idle)}"] if idle else []
        if failed := sum(each.failed for each in self.activity):
            sent = failed + sum(each.answered for each in self.activity)
            lines.append(f"{failed:,} of {sent:,} requests to single members failed or had no answer")
        if self.failed_api_requests:
            lines.append(f"{counted(self.failed_api_requests, 'more request')} to the Kubernetes API failed")
        return [*lines, *map(str, self.services)]

    def gaps(self) -> list[str]:
        """Return a line for everything that the run has left uncovered."""
        untested = [f"not tested: {text}" for text in dict.fromkeys(self.not_tested)]
        return [*untested, *(f"not judged: {text}" for text in self.not_checked)]

    def findings(self) -> list[str]:
        """Return the sentences that follow the summary: what failed, what was tolerated, and what is in doubt."""
        hints = [
            f"If {name} must never be false, pass it as --invariant."
            for name in self._failed_functions()
            if self.status == EXIT_HELD
        ]
        hints += self.gaps()
        if {each.number for each in self.rounds} <= {each.round for each in self.verdicts} and self.verdicts:
            # The verdicts have said what happened in the rounds.
            others = [each for each in self.violations if not each.startswith(("In round", UNRECOVERED))]
            return [*others, *hints, *self.doubts, *self.remarks]
        return [*self.violations, *self.tolerated, *hints, *self.doubts, *self.remarks]

    def close(
        self,
        round_: Round,
        now_s: float,
        is_graceful: bool = False,
        least_tolerate_s: float = 0.0,
        workload: str = "",
    ) -> None:
        """End a round, and evaluate it. `is_graceful` says that all its faults were graceful. Each check may have
        failed for `least_tolerate_s`, even if its own tolerance is shorter. The faults were aimed at `workload`.
        """
        round_.to_s = now_s
        for fault in round_.blows:
            fault.to_s = min(fault.to_s, now_s)
        for record in self.checks:
            for outage in record.outages:
                outage.from_s = _beginning_s(outage, round_)
        seen = [
            each.felt(
                round_.from_s,
                now_s,
                is_graceful,
                least_tolerate_s
                if not workload or each.workload in ("", workload)
                else max(least_tolerate_s, EXPECTED_OUTAGE_S),
            )
            for each in self.checks
        ]
        round_.felt = list(filter(None, seen))
        self.violations += [
            f"In round {round_.number}, {each}; {each.tolerate_s:g} s are tolerated."
            for each in round_.felt
            if each.is_too_long
        ]
        for record, felt in zip(self.checks, seen, strict=True):
            if felt and felt.tolerate_s is not None and not felt.is_too_long:
                reasons = "; ".join(dict.fromkeys([felt.reason, *record.reasons]))
                self.tolerated.append(f"Tolerated in round {round_.number}: {replace(felt, reason=reasons)}.")

    def finish(self, now_s: float) -> None:
        """End the run, and mark slow answers in its rounds, since the usual latency is known only now."""
        self.seconds = now_s
        for record in self.checks:
            usual_s = record.usual_s()
            for round_ in self.rounds:
                found = (record.slowed(each.from_s, each.to_s, usual_s) for each in round_.blows)
                round_.slow += sorted(filter(None, found), key=lambda each: each.took_s)[-1:]

    def summary(self) -> str:
        faults = sum(len(each.blows) for each in self.rounds)
        text = f"The run had {faults} fault{'' if faults == 1 else 's'} in {self.seconds:.0f} s"
        text += (
            f", which were {elapsed(self.seconds + self.skipped_s)} of cluster time."
            if self.skipped_s
            else "."
        )
        if faults and not self.is_of_program and not any(each.name == STORE_NAME for each in self.checks):
            text += f" {self._summarize_stopped_pods()}"
        if self.rounds and not self.verdicts and any(each.tolerate_s is not None for each in self.checks):
            text += f" {self._summarize_checks()}"
        if slow := sum(any(not one.is_about_api for one in each.slow) for each in self.rounds):
            text += f" Your application was slow in {slow} round{'' if slow == 1 else 's'}."
        if self.linearizable_operations:
            text += f" {self.linearizable_operations:,} operations of the store were found linearizable."
        return text

    def _summarize_stopped_pods(self) -> str:
        stopped = dict.fromkeys(
            pod for each in self.rounds for fault in each.blows for pod in fault.stopped_pods
        )
        if not stopped:
            return "It stopped none of your pods; `balsa chaos deployment/NAME` targets them."
        if self.verdicts and len(stopped) > 1:  # the rounds have named them
            count = sum(len(fault.stopped_pods) for each in self.rounds for fault in each.blows)
            return f"It stopped a pod {count} times."
        return f"It stopped {some(list(stopped), _MAX_NAMED_PODS)}."

    def _check_outages(self) -> list[Felt]:
        return [felt for each in self.rounds for felt in each.felt if felt.tolerate_s is not None]

    def _failed_functions(self) -> list[str]:
        failed = {each.check for each in self._check_outages()}
        return [each.name for each in self.checks if each.is_function and each.name in failed]

    def _summarize_checks(self) -> str:
        if not (failures := self._check_outages()):
            own = (API_NAME, STORE_NAME, outages.SCHEDULING, outages.RECONCILING)
            is_clean = not any(felt.check not in own for each in self.rounds for felt in each.felt)
            if is_clean and (diverted := sum(each.diverted for each in self.rounds)):
                requests = counted(diverted, "request")
                return f"Your checks failed only at the pods that a fault had stopped, in {requests}."
            return "Your checks never failed." if is_clean else "Only invariants failed or went unanswered."
        rounds = sum(any(felt.tolerate_s is not None for felt in each.felt) for each in self.rounds)
        worst = max(failures, key=lambda each: (each.is_too_long, each.failed_s))
        return (
            f"Your checks failed in {rounds} of {len(self.rounds)} rounds, for up to {worst.failed_s:.1f} s, "
            f"{'longer than' if worst.is_too_long else 'within'} the tolerated {worst.tolerate_s:g} s."
        )


def _beginning_s(outage: Outage, round_: Round) -> float:
    """Return when an outage began. If its first attempt was under way when a fault or the round began, it counts
    from that moment.
    """
    moments_s = (round_.from_s, min((each.from_s for each in round_.blows), default=round_.from_s))
    return max([outage.from_s, *(each for each in moments_s if each <= outage.noticed_s)])
