"""The cards of the HTML report of `--app`: the bugs, the open questions, and what the run has covered. Pure."""

from collections.abc import Iterator

from balsa_store.client import request_text
from balsa_tools.chaos.results import sequence
from balsa_tools.chaos.results.outcome import Outcome
from balsa_tools.chaos.results.signs import signed
from balsa_tools.chaos.results.verdicts import FAILED, UNPROVEN, Verdict, worst_first
from balsa_tools.report import page as parts
from balsa_tools.report.markup import Markup, printable, tag

_HABITS = ("The program…", "Trial", "Faults", "What happened")
_OMISSIONS = ("What", "Why not", "To test it")


def banner_lines(outcome: Outcome) -> list[str]:
    """List the bugs, or the open questions if there is no bug."""
    verdicts = _with_cards(outcome)
    leading = [verdict for verdict in verdicts if verdict.result is verdicts[0].result]
    return [tag("span", _link(verdict), f": {printable(verdict.statement)}") for verdict in leading]


def cards(outcome: Outcome) -> Iterator[Markup]:
    for verdict in _with_cards(outcome):
        yield _card(verdict, outcome)
    if outcome.verdicts:
        rows = (
            _trial_row(verdict, (habit or "(other faults)") if verdict is verdicts[0] else "")
            for habit, verdicts in outcome.by_habit().items()
            for verdict in verdicts
        )
        yield parts.card("What was tested", parts.table(_HABITS, rows, range(len(_HABITS))), id="tested")
    if outcome.not_tested:
        omissions = (
            [omission.what, omission.reason, tag("code", omission.flag or "")]
            for omission in outcome.omissions()
        )
        yield parts.card("What was not tested", parts.table(_OMISSIONS, omissions, range(len(_OMISSIONS))))


def _with_cards(outcome: Outcome) -> list[Verdict]:
    return [verdict for verdict in worst_first(outcome.verdicts) if verdict.result in (FAILED, UNPROVEN)]


def _link(verdict: Verdict) -> Markup:
    return tag("a", signed(verdict, verdict.title), href=f"#round-{verdict.round}")


def _card(verdict: Verdict, outcome: Outcome) -> Markup:
    context = [f"The program {verdict.habit}."] if verdict.habit else []
    context += [f"Faults: {'; '.join(map(str, verdict.spans))}."] if verdict.spans else []
    words = [parts.note(" ".join(context))] if context else []
    words.append(tag("p", _sentence(verdict.statement)))
    if verdict.advice:
        words.append(
            tag("p", tag("b", "Fix: " if verdict.is_bug else "To decide: "), _sentence(verdict.advice))
        )
    proof = list(_proof(verdict, outcome))
    if proof and not verdict.is_bug:
        proof = [tag("details", tag("summary", "Requests and log"), *proof)]
    return parts.card(
        signed(verdict, verdict.title),
        tag("div", *words, class_="words"),
        *proof,
        id=f"round-{verdict.round}",
    )


def _proof(verdict: Verdict, outcome: Outcome) -> Iterator[Markup]:
    if verdict.requests:
        yield tag("div", sequence.drawn(verdict.requests, verdict.spans, outcome.instances), class_="wide")
    if verdict.log:
        yield tag("div", tag("h3", "The program's log"), _log(verdict, len(outcome.instances) > 1))
    if verdict.requests:
        lines = "\n".join(map(request_text.line, verdict.requests))
        yield tag("details", tag("summary", "The requests as text"), tag("pre", lines), class_="muted")


def _log(verdict: Verdict, has_replicas: bool) -> Markup:
    """Render the log, with a line at the moment of each fault."""
    rows = [
        (line.time_s, f"instance {line.instance}  " if has_replicas else "", line.text, "")
        for line in verdict.log
    ]
    for span in verdict.spans:
        rows.append((span.from_s, "", f"── fault: {span} ──", "event"))
        rows += [] if span.is_instant else [(span.to_s, "", f"── {span.name} ends ──", "event")]
    lines = (
        tag(
            "div",
            tag("span", f"{request_text.clock(time_s)}  {who}"),
            tag("span", printable(text)),
            class_=kind,
        )
        for time_s, who, text, kind in sorted(rows, key=lambda row: row[0])
    )
    return tag("div", *lines, class_="log", tabindex=0)


def _trial_row(verdict: Verdict, habit: str) -> list[object]:
    title = _link(verdict) if verdict.result in (FAILED, UNPROVEN) else signed(verdict, verdict.title)
    evidence = (tag("div", printable(line), class_="muted") for line in verdict.evidence)
    faults = tag("div", *(tag("div", span, class_="span") for span in verdict.spans))
    return [habit, title, faults, tag("div", printable(verdict.statement), *evidence)]


def _sentence(clause: str) -> str:
    # A clause that begins with a name, such as a key or a program's, keeps its spelling.
    first = clause.partition(" ")[0]
    text = clause[:1].upper() + clause[1:] if first.isalpha() else clause
    return f"{printable(text).removesuffix('.')}."
