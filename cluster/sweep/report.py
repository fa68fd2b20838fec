"""The outcome of a sweep as an HTML page, and as JUnit's XML for CI. Pure but for the page's styles."""

from __future__ import annotations

import re
from xml.etree.ElementTree import Element, SubElement, tostring

from cluster.chaos.outcome import EXIT_HELD, EXIT_VIOLATED
from cluster.report import page as parts
from cluster.report.markup import Markup, tag
from cluster.sweep import outcome as verdicts
from cluster.sweep import text
from cluster.sweep.outcome import Finding, Outcome, Trial

COMMAND = "test-operator"
JUNIT_MARK = re.compile(rb'<\?xml[^>]*>\s*<testsuites name="balsa test-operator"')
TONES = {EXIT_HELD: parts.GOOD, EXIT_VIOLATED: parts.BAD}
_CLASSES = {
    verdicts.SAME: "",
    verdicts.DIFFERS: "bad",
    verdicts.NOT_RUN: "muted",
    verdicts.NOT_REACHED: "muted",
}


def page(outcome: Outcome) -> str:
    summary = " ".join(f"{each}." for each in [f"The sweep took {outcome.seconds:.0f} s", *outcome.remarks()])
    findings = [text.printable(each.headline) for each in outcome.findings]
    verdict = parts.Verdict(TONES.get(outcome.status, parts.WARNING), outcome.headline, summary, findings)
    writes = parts.table(("Write", "Request"), enumerate(outcome.writes, 1), (1,))
    trials = parts.table(("Fault", "What happened", "Result", "Time"), map(_trial, outcome.trials), (0, 1, 2))
    tables = [parts.card("Writes of the baseline run", writes), parts.card("Runs", trials)]
    return parts.document(
        COMMAND,
        outcome.began,
        [outcome.operator],
        verdict,
        *map(_finding, outcome.findings),
        *(tables if outcome.trials else []),
    )


def _finding(finding: Finding) -> Markup:
    return parts.card(
        finding.cause[:1].upper() + finding.cause[1:],
        tag("ul", *(tag("li", text.printable(each.text)) for each in finding.differences)),
        parts.note(f"Seen after {finding.step}. This command repeats it:"),
        tag("pre", finding.replay),
        tag(
            "details", tag("summary", "The operator's writes"), tag("pre", "\n".join(finding.writes)), open=""
        ),
        tag(
            "details",
            tag("summary", "The operator's log"),
            tag("pre", text.printable(finding.log) or "It is empty."),
        ),
    )


def _trial(trial: Trial) -> list[object]:
    verdict = tag("span", trial.verdict, class_=_CLASSES.get(trial.verdict, "warning"))
    return [trial.fault, trial.cause, verdict, f"{trial.seconds:.1f} s"]


def junit(outcome: Outcome) -> str:
    """Each fault is a test case, and so is the baseline run."""
    findings = {each.fault: each for each in outcome.findings}
    trials = [
        Trial("", "without any fault", verdicts.DIFFERS if "" in findings else verdicts.SAME),
        *outcome.trials,
    ]
    root = Element("testsuites", name=f"balsa {COMMAND}")
    suite = SubElement(
        root,
        "testsuite",
        name=text.printable(outcome.operator),
        tests=str(len(trials)),
        time=f"{outcome.seconds:.1f}",
    )
    for trial in trials:
        name = f"{trial.fault or 'baseline'}: {trial.cause}"
        case = SubElement(suite, "testcase", classname=f"balsa.{COMMAND}", name=name, time=str(trial.seconds))
        if finding := findings.get(trial.fault):
            failure = SubElement(case, "failure", message=text.printable(finding.differences[0].text))
            failure.text = f"{text.details(finding)}\nagain: {finding.replay}"
        elif trial.verdict not in (verdicts.SAME, verdicts.LATE):
            SubElement(case, "skipped", message=trial.verdict)
    suite.set("failures", str(len(findings)))
    suite.set("skipped", str(len(suite.findall("testcase/skipped"))))
    return f'<?xml version="1.0" encoding="utf-8"?>\n{tostring(root, encoding="unicode")}\n'
