"""Renders results as JUnit's XML, for CI. Pure."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from xml.etree.ElementTree import Element, SubElement, tostring

from balsa_tools.chaos.results.outcome import EXIT_HELD, EXIT_VIOLATED, Outcome
from balsa_tools.chaos.results.verdicts import FAILED, HELD, UNPROVEN, Topic, Verdict
from balsa_tools.report.markup import printable


@dataclass(frozen=True, slots=True)
class Case:
    """A test case. A `✗` is a failure, a `?` of the whole run is an error, and any other `?` is skipped."""

    name: str
    verdict: Verdict
    seconds: float | None = None
    details: Sequence[str] = ()  # They follow what the verdict has seen.
    is_skipped: bool = False  # It is skipped although it is no `?`.

    @property
    def element(self) -> str | None:
        if self.verdict.result is FAILED:
            return "failure"
        if self.verdict.result is UNPROVEN:
            return "error" if self.verdict.topic is Topic.RUN else "skipped"
        return "skipped" if self.is_skipped else None


def mark(command: str) -> re.Pattern[bytes]:
    """Return the pattern of the beginning of a file that this command has written."""
    return re.compile(rb'<\?xml[^>]*>\s*<testsuites name="balsa %b"' % command.encode())


def suite(
    command: str,
    name: str,
    seconds: float,
    cases: Iterable[Case],
    properties: Mapping[str, object] | None = None,
) -> str:
    root = Element("testsuites", name=f"balsa {command}")
    parent = SubElement(root, "testsuite", name=name, time=f"{seconds:.1f}")
    if properties:
        SubElement(parent, "properties").extend(
            Element("property", name=key, value=str(value)) for key, value in properties.items()
        )
    for case in cases:
        verdict = case.verdict
        element = SubElement(parent, "testcase", classname=f"balsa.{command}", name=case.name)
        if case.seconds is not None:
            element.set("time", f"{case.seconds:.1f}")
        if case.element is not None:
            problem = SubElement(element, case.element, message=verdict.statement)
            problem.text = "\n".join((*verdict.seen, *verdict.failed_tries, *case.details))
        SubElement(element, "system-out").text = "\n".join(
            filter(None, (verdict.statement, *verdict.evidence))
        )
    parent.set("tests", str(len(parent.findall("testcase"))))
    for attribute, kind in (("errors", "error"), ("failures", "failure"), ("skipped", "skipped")):
        parent.set(attribute, str(len(parent.findall(f"testcase/{kind}"))))
    return f'<?xml version="1.0" encoding="utf-8"?>\n{printable(tostring(root, encoding="unicode"))}\n'


def document(outcome: Outcome) -> str:
    """Render a run of `balsa chaos`. Each verdict is a test case, and so is the run as a whole."""
    lengths_s = {round_.number: round_.to_s - round_.from_s for round_ in outcome.rounds}
    verdicts = outcome.all_verdicts()
    cases = [Case(_name(verdict), verdict, lengths_s.get(verdict.round, 0)) for verdict in verdicts]
    if outcome.status == EXIT_VIOLATED:  # A failure that has its own case is not counted twice.
        result = HELD if any(verdict.is_bug for verdict in verdicts) else FAILED
    else:
        result = HELD if outcome.status == EXIT_HELD else UNPROVEN
    output = [outcome.summary(), *outcome.gaps(), f"replay: {outcome.replay}"]
    whole = Verdict(result, outcome.headline, evidence=output, topic=Topic.RUN)
    cases.append(Case("the run as a whole", whole, details=[*outcome.findings(), *outcome.checked_lines()]))
    return suite("chaos", "balsa chaos", outcome.seconds, cases)


def _name(verdict: Verdict) -> str:
    number = f"(round {verdict.round})" if verdict.round else ""
    return " ".join(filter(None, (verdict.title, verdict.workload, number)))
