"""Renders results as lines for a terminal. Pure."""

from collections.abc import Iterator, Sequence

from balsa_tools.chaos.results.outcome import Outcome
from balsa_tools.chaos.results.verdicts import UNPROVEN, Verdict, worst_first
from balsa_tools.report.markup import printable

_OWN_GUARANTEES = "  Balsa's own guarantees, which say nothing about your application:"


def trial(verdict: Verdict) -> str:
    """Render a verdict of `--app` as soon as it is known, with its requests and its advice."""
    head = f"  {verdict.result.sign} {verdict.title}: {verdict.statement}"
    return printable("\n      ".join([head, *verdict.seen]))


def closing_lines(outcome: Outcome) -> list[str]:
    """Return the last lines of a run."""
    lines = ["", *(_habit_lines(outcome) if outcome.is_of_program else _cluster_lines(outcome))]
    if not outcome.is_observation:
        lines.append(f"{outcome.headline}. {outcome.summary()}")
    return [printable(line) for line in (*lines, *outcome.findings(has_guarantees=False))]


def _habit_lines(outcome: Outcome) -> Iterator[str]:
    for habit, verdicts in outcome.by_habit().items():
        yield f"  {verdicts[0].result.sign} The program {habit}" if habit else "  Other faults"
        yield from (f"      {verdict.result.sign} {verdict.title}" for verdict in verdicts)
    for omission in outcome.omissions():
        yield f"  - not tested: {omission}"


def _cluster_lines(outcome: Outcome) -> Iterator[str]:
    if outcome.calls:
        yield f"  seen: {', '.join(map(str, outcome.calls))}"
    verdicts = outcome.all_verdicts()
    if not outcome.verdicts:
        # Failures and doubts get sentences below. Only a `?` that the headline counts needs a line.
        is_explained = outcome.interrupted or outcome.doubts
        verdicts = [verdict for verdict in verdicts if verdict.result is UNPROVEN and not is_explained]
    yield from verdict_lines(verdicts)
    yield from (f"  ✓ {verdict.text}" for verdict in outcome.invariants() if verdict.has_held)
    if outcome.checked and outcome.has_own_checks:
        yield _OWN_GUARANTEES
    yield from outcome.checked_lines()
    yield from (f"  - {line}" for line in outcome.account_lines())


def verdict_lines(verdicts: Sequence[Verdict]) -> list[str]:
    """Return a line with the worst verdict of each fault and workload, with what was seen and the first try that
    failed. Nothing is printed twice. The faults that held share the last line.
    """
    worst: dict[tuple[str, str], Verdict] = {}
    for verdict in worst_first(verdicts):
        worst.setdefault((verdict.title, verdict.workload), verdict)
    bad = sorted(
        (verdict for verdict in worst.values() if not verdict.has_held),
        key=lambda verdict: (verdict.result.rank, not verdict.is_warning, _first_place(verdict, verdicts)),
    )
    lines = list(_bad_lines(bad, verdicts))
    bad_titles = {verdict.title for verdict in bad}
    held = dict.fromkeys(f"✓ {verdict.title}" for verdict in verdicts if verdict.title not in bad_titles)
    return [*lines, f"  {'   '.join(held)}"] if held else lines


def _first_place(verdict: Verdict, verdicts: Sequence[Verdict]) -> int:
    return [(other.title, other.workload) for other in verdicts].index((verdict.title, verdict.workload))


def _bad_lines(bad: Sequence[Verdict], verdicts: Sequence[Verdict]) -> Iterator[str]:
    width = max((len(verdict.title) for verdict in bad), default=0)
    indent = " " * (width + 6)
    # These map what was printed to the title under which that was.
    causes: dict[tuple[str, str], str] = {}
    gists: dict[str, str] = {}
    for verdict in bad:
        title = verdict.title
        workloads = {other.workload for other in verdicts if verdict.label in ("", other.label)} - {""}
        name = f"{verdict.workload.partition('/')[2]}: " if verdict.workload and len(workloads) > 1 else ""
        head = f"  {verdict.result.sign} {title:<{width}}  {name}"
        has_cause = verdict.is_bug and verdict.cause
        if has_cause and (first := causes.setdefault((verdict.workload, verdict.cause), title)) != title:
            yield f"{head}{verdict.text}, for the same reason as with {first}."
            continue
        yield head + verdict.statement
        for sighting in verdict.sightings:
            if gists.setdefault(sighting.gist, title) == title:
                yield indent + sighting.text
        if verdict.is_bug and verdict.failed_tries:
            yield f"{indent}first: {verdict.failed_tries[0]}"
