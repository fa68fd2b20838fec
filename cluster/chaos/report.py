"""The report of a run: one HTML file without scripts, which loads nothing."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import datetime
from pathlib import Path

from cluster.chaos.markup import Markup, tag
from cluster.chaos.outcome import HEADLINES, Outcome, Record, Round
from cluster.chaos.timeline import Timeline, clock

HEAD = Markup(
    '<meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">'
    """<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">"""
)
LEGEND = (
    "Green bars are answers, the higher the slower. Red stripes are failures. Amber bands are faults, with the "
    "number of their round. Dots are pods and nodes that came or became ready (green), or the reverse (red)."
)
REPLAY = "On a cluster with the same processes, this command injects the same faults in the same order:"


def page(outcome: Outcome) -> str:
    headline = HEADLINES[outcome.status]
    style = Markup(Path(__file__).with_name("report.css").read_text())
    began = datetime.fromtimestamp(outcome.began).astimezone()
    main = tag(
        "main",
        tag("p", f"balsa chaos · {began:%Y-%m-%d %H:%M:%S %Z} · seed {outcome.seed}", class_="muted"),
        tag("h1", headline, class_="bad" if outcome.status else "good"),
        tag("p", outcome.summary()),
        *(tag("p", each, class_="finding") for each in (*outcome.violations, *outcome.doubts)),
        tag("h2", "Timeline"),
        Timeline(outcome).drawn(),
        tag("p", LEGEND, class_="muted"),
        tag("h2", "Checks"),
        _table(
            (
                "Check",
                "Tries",
                "Failed",
                "Failing in all",
                "Longest outage",
                "Slowest answer",
                "Tolerated in a round",
            ),
            map(_check, outcome.checks),
        ),
        tag("h2", "Rounds"),
        _table(
            ("Round", "Start", "Faults", "What users felt", "Well again after"),
            (_round(each, outcome) for each in outcome.rounds),
        ),
        tag("h2", "Replay"),
        tag("p", REPLAY),
        tag("pre", outcome.replay),
    )
    head = tag("head", HEAD, tag("title", f"{headline} · balsa chaos"), tag("style", style))
    return "<!doctype html>\n" + tag("html", head, tag("body", main), lang="en")


def _table(header: Sequence[str], rows: Iterable[Markup]) -> Markup:
    head = tag("thead", tag("tr", *(tag("th", each, scope="col") for each in header)))
    return tag("div", tag("table", head, tag("tbody", *rows)), class_="wide")


def _check(record: Record) -> Markup:
    outages_s = [each.to_s - each.from_s for each in record.outages]
    cells = (
        f"{record.tries:,}",
        f"{record.failures:,}",
        f"{sum(outages_s):.1f} s",
        f"{max(outages_s, default=0):.1f} s",
        f"{max(record.slowest_s.values()) * 1000:,.0f} ms" if record.slowest_s else "none",
        "any time" if record.tolerate_s is None else f"{record.tolerate_s:g} s",
    )
    return tag("tr", tag("td", record.name, class_="text"), *(tag("td", each) for each in cells))


def _round(round_: Round, outcome: Outcome) -> Markup:
    felt = [tag("div", each, class_="bad" if each.is_too_long else "") for each in round_.felt]
    remarks = [tag("div", each, class_="muted") for each in round_.remarks]
    if marks := [each for each in outcome.marks if round_.from_s <= each.at_s < round_.to_s]:
        lines = (tag("div", f"{clock(each.at_s)} {each.text}") for each in marks)
        remarks.append(
            tag("details", tag("summary", f"Changes of pods and nodes: {len(marks)}"), *lines, class_="muted")
        )
    return tag(
        "tr",
        tag("td", round_.number),
        tag("td", clock(round_.from_s)),
        tag("td", *(tag("div", each) for each in round_.blows), *remarks, class_="text"),
        tag("td", *felt or [tag("span", "no failure", class_="muted")], class_="text"),
        tag("td", "not seen" if round_.recovery_s is None else f"{round_.recovery_s:.1f} s"),
        id=f"round-{round_.number}",
    )
