"""Renders the result of a sweep as an HTML page, and as JUnit's XML for CI. Only the page's styles are read
from files.
"""

from __future__ import annotations

import re
from xml.etree.ElementTree import Element, SubElement, tostring

from balsa_tools.chaos.results.outcome import EXIT_HELD, EXIT_VIOLATED
from balsa_tools.report import page as parts
from balsa_tools.report.markup import Markup, printable, tag
from balsa_tools.sweep import outcome as verdicts
from balsa_tools.sweep import text
from balsa_tools.sweep.outcome import Finding, Outcome, Trial

COMMAND = "test-operator"
JUNIT_MARK = re.compile(rb'<\?xml[^>]*>\s*<testsuites name="balsa test-operator"')
TONES = {EXIT_HELD: parts.GOOD, EXIT_VIOLATED: parts.BAD}
_CLASSES = {
    verdicts.SAME: "",
    verdicts.COALESCED: "",
    verdicts.DIFFERS: "bad",
    verdicts.NOT_RUN: "muted",
    verdicts.NOT_REACHED: "muted",
}


def page(outcome: Outcome) -> str:
    sentences = [
        outcome.problem,
        f"The sweep took {outcome.seconds:.0f} s",
        *outcome.remarks(),
        *outcome.notes(),
    ]
    summary = printable(" ".join(f"{each[0].upper()}{each[1:]}." for each in sentences if each))
    findings = [printable(each[0].headline) for each in outcome.by_cause()]
    verdict = parts.Verdict(TONES.get(outcome.status, parts.WARNING), outcome.headline, summary, findings)
    writes = parts.table(("Write", "Request"), enumerate(outcome.writes, 1), (1,))
    trials = parts.table(
        ("Fault", "What happened", "Result", "Time"), map(_trial_row, outcome.trials), (0, 1, 2)
    )
    tables = [parts.card("Writes of the baseline run", writes), parts.card("Runs", trials)]
    if outcome.unused_rights:
        unused = tag("ul", *(tag("li", each) for each in outcome.unused_rights))
        tables.insert(0, parts.card("Rights that the operator never used", unused))
    return parts.document(
        COMMAND,
        outcome.began,
        [outcome.operator],
        verdict,
        *(_finding_card(*each) for each in outcome.by_cause()),
        *(tables if outcome.trials else []),
    )


def _finding_card(finding: Finding, *others: Finding) -> Markup:
    also = f"Also with {', '.join(each.fault for each in others)}. " if others else ""
    found = filter(
        None, (finding.mistake, *(each.text for each in finding.differences), finding.precondition)
    )
    accepting = dict.fromkeys(line for each in (finding, *others) for line in each.signatures)
    return parts.card(
        finding.cause[:1].upper() + finding.cause[1:],
        tag("ul", *(tag("li", printable(each)) for each in found)),
        parts.note(f"Seen after {finding.step}. {also}This command repeats it:"),
        tag("pre", finding.replay),
        tag(
            "details",
            tag("summary", "The lines that accept it"),
            tag("pre", printable("\n".join(accepting))),
        ),
        tag(
            "details", tag("summary", "The operator's writes"), tag("pre", "\n".join(finding.writes)), open=""
        ),
        tag(
            "details",
            tag("summary", "The operator's log"),
            tag("pre", printable(finding.log) or "It is empty."),
        ),
    )


def _trial_row(trial: Trial) -> list[object]:
    verdict = tag("span", printable(trial.summary), class_=_CLASSES.get(trial.verdict, "warning"))
    return [trial.fault, trial.cause, verdict, f"{trial.seconds:.1f} s"]


def junit(outcome: Outcome) -> str:
    """Render the outcome as JUnit XML. Each fault is a test case, and so are the baseline run and the sweep as a
    whole.
    """
    findings = {each.fault: each for each in outcome.findings if not outcome.is_accepted(each)}
    trials = [
        Trial("", "without any fault", verdicts.DIFFERS if "" in findings else verdicts.SAME),
        *outcome.trials,
    ]
    root = Element("testsuites", name=f"balsa {COMMAND}")
    suite = SubElement(
        root,
        "testsuite",
        name=printable(outcome.operator),
        tests=str(len(trials) + 1),
        time=f"{outcome.seconds:.1f}",
    )
    whole = SubElement(suite, "testcase", classname=f"balsa.{COMMAND}", name="the sweep proves something")
    if outcome.doubt and not findings:
        SubElement(whole, "error", message=printable(outcome.doubt))
    SubElement(whole, "system-out").text = outcome.headline
    for trial in trials:
        name = f"{trial.fault or 'baseline'}: {trial.cause}"
        case = SubElement(suite, "testcase", classname=f"balsa.{COMMAND}", name=name, time=str(trial.seconds))
        if finding := findings.get(trial.fault):
            failure = SubElement(case, "failure", message=printable(finding.differences[0].text))
            failure.text = f"{text.details(finding)}\nagain: {finding.replay}"
        elif trial.verdict not in (verdicts.SAME, verdicts.LATE, verdicts.COALESCED):
            message = "accepted" if trial.verdict == verdicts.DIFFERS else printable(trial.summary)
            SubElement(case, "skipped", message=message)
    counts = {"runs made": outcome.runs, "runs planned": len(outcome.trials)}
    suite.insert(0, properties := Element("properties"))
    properties.extend(Element("property", name=name, value=str(each)) for name, each in counts.items())
    suite.set("errors", str(len(suite.findall("testcase/error"))))
    suite.set("failures", str(len(findings)))
    suite.set("skipped", str(len(suite.findall("testcase/skipped"))))
    return f'<?xml version="1.0" encoding="utf-8"?>\n{tostring(root, encoding="unicode")}\n'
