"""The HTML report of a run. Every figure of an outage comes from its round, so that no two tables disagree."""

from __future__ import annotations

from collections.abc import Iterable

from balsa_tools.chaos.results import call_graph, evidence, verdicts
from balsa_tools.chaos.results.outcome import (
    API_NAME,
    EXIT_HELD,
    EXIT_VIOLATED,
    STORE_NAME,
    Felt,
    Outcome,
    Record,
    Round,
    Slow,
)
from balsa_tools.chaos.results.timeline import Timeline
from balsa_tools.report import page as parts
from balsa_tools.report.chart import clock, duration, legend
from balsa_tools.report.markup import Markup, tag

KEYS = (
    ("fault", "fault, with its round"),
    ("series-2", "slowest answer of each second"),
    ("slow", "much slower than usual"),
    ("outage", "outage"),
)
MARK_KEYS = (("up", "created or ready"), ("down", "deleted or not ready"))
CHECKS = (
    "Check",
    "Tries",
    "Failed",
    "Failing in all rounds",
    "In its worst round",
    "Tolerated",
    "Usual answer",
    "Slowest",
)
ROUNDS = (
    "Round",
    "Start",
    "Faults",
    "What your application's users felt",
    "What clients of the API felt",
    "Recovery",
)
REPLAY = "On a cluster with the same processes, this command injects the same faults in the same order."
_VERDICTS = ("Fault", "Workload", "Verdict and evidence")
_SEEN = "These connections and DNS questions were seen during the run."
TONES = {EXIT_HELD: parts.GOOD, EXIT_VIOLATED: parts.BAD}


def page(outcome: Outcome) -> str:
    has_reservations = outcome.status == EXIT_HELD and verdicts.reservations(outcome.verdicts)
    tone = parts.WARNING if has_reservations else TONES.get(outcome.status, parts.WARNING)
    verdict = parts.Verdict(tone, outcome.headline, outcome.summary(), outcome.findings())
    rounds = parts.table(ROUNDS, (_round_row(each, outcome) for each in outcome.rounds), (2, 3, 4), "round")
    keys = KEYS + MARK_KEYS if outcome.marks else KEYS
    checks = parts.table(CHECKS, (_check_row(each, outcome) for each in outcome.checks))
    replay = [parts.note(REPLAY), tag("pre", outcome.replay), *_explicit_plan_section(outcome)]
    return parts.document(
        "chaos",
        outcome.began,
        [f"seed {outcome.seed}"],
        verdict,
        *(
            [
                parts.card(
                    "Calls", parts.note(_SEEN), tag("div", call_graph.drawn(outcome.calls), class_="wide")
                )
            ]
            if outcome.calls
            else []
        ),
        *([parts.card("Verdicts", _verdict_table(outcome))] if outcome.verdicts else []),
        *(evidence.card(each, number) for number, each in enumerate(outcome.evidence, 1)),
        *([parts.card("Promises", _checked_list(outcome))] if outcome.checked else []),
        parts.card("Timeline", legend(keys), Timeline(outcome).drawn()),
        *([parts.card("Rounds", rounds)] if outcome.rounds else []),
        *([parts.card("Checks", checks)] if outcome.checks else []),
        *([parts.card("Replay", *replay)] if outcome.replay else []),
    )


def _checked_list(outcome: Outcome) -> Markup:
    missed = "; ".join(name for name, count in outcome.reached.items() if not count)
    return tag(
        "div",
        *(tag("div", each, class_="" if each.has_held else parts.BAD) for each in outcome.checked),
        *map(parts.note, outcome.account_lines()),
        *([parts.note(f"The traffic never met these cases: {missed}.")] if missed else []),
    )


def _verdict_table(outcome: Outcome) -> Markup:
    ordered = sorted(outcome.verdicts, key=lambda each: list(verdicts.SIGNS).index(each.result))
    return parts.table(_VERDICTS, map(_verdict_row, ordered), range(len(_VERDICTS)))


def _verdict_row(verdict: verdicts.Verdict) -> list[object]:
    tone = {verdicts.FAILED: parts.BAD, verdicts.HELD: parts.GOOD}.get(verdict.result, parts.WARNING)
    title = tag("b", f"{verdicts.SIGNS[verdict.result]} {verdict.title}", class_=tone)
    seen = [tag("div", each, class_="muted") for each in (*verdict.seen, *verdict.evidence)]
    if verdict.requests:
        failed = (tag("div", each) for each in verdict.requests)
        seen.append(tag("details", tag("summary", "The first that failed"), *failed, class_="muted"))
    linked = tag("a", title, href=f"#round-{verdict.round}") if verdict.round else title
    return [linked, verdict.workload, tag("div", verdict.text, *seen)]


def _explicit_plan_section(outcome: Outcome) -> list[Markup]:
    if not outcome.spelled_out:
        return []
    return [
        parts.note("This one names each fault and check, for you to change."),
        tag("pre", outcome.spelled_out),
    ]


def _check_row(record: Record, outcome: Outcome) -> list[str]:
    felt = (record.felt(each.from_s, each.to_s) for each in outcome.rounds)
    failed_s = [each.failed_s for each in felt if each]
    answers_s = (record.usual_s(), max(record.slowest_s.values(), default=0.0))
    return [
        record.name,
        f"{record.tries:,}",
        f"{record.failures:,}",
        f"{sum(failed_s):.1f} s",
        f"{max(failed_s, default=0):.1f} s",
        "any time" if record.tolerate_s is None else f"{record.tolerate_s:g} s",
        *(duration(each * 1e3) if each else "none" for each in answers_s),
    ]


def _round_row(round_: Round, outcome: Outcome) -> list[object]:
    remarks = [tag("div", each, class_="muted") for each in round_.remarks]
    elections = (each for each in outcome.elections if round_.from_s <= each.at_s < round_.to_s)
    remarks += [tag("div", f"{clock(each.at_s)} {each}", class_="muted") for each in elections]
    if marks := [each for each in outcome.marks if round_.from_s <= each.at_s < round_.to_s]:
        lines = (tag("div", f"{clock(each.at_s)} {each.text}") for each in marks)
        remarks.append(
            tag("details", tag("summary", f"Changes of pods and nodes: {len(marks)}"), *lines, class_="muted")
        )
    seen: list[Felt | Slow] = [*round_.felt, *round_.slow]
    is_checked = any(each.name not in (API_NAME, STORE_NAME) for each in outcome.checks)
    return [
        round_.number,
        clock(round_.from_s),
        tag("div", *(tag("div", each) for each in round_.blows), *remarks),
        _effects_cell(
            (each for each in seen if not each.is_about_api), "nothing" if is_checked else "not checked"
        ),
        _effects_cell((each for each in seen if each.is_about_api), "nothing"),
        "not seen" if round_.recovery_s is None else f"{round_.recovery_s:.1f} s",
    ]


def _effects_cell(seen: Iterable[Felt | Slow], otherwise: str) -> Markup:
    lines = [
        tag("div", each, class_="bad" if isinstance(each, Felt) and each.is_too_long else "warning")
        for each in seen
    ]
    return tag("div", *lines or [tag("span", otherwise, class_="muted")])
