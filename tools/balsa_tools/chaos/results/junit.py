"""Writes the outcome of a run as JUnit's XML, for CI. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator
from xml.etree.ElementTree import Element, SubElement, tostring

from balsa_tools.chaos.results.outcome import EXIT_HELD, EXIT_VIOLATED, Outcome
from balsa_tools.chaos.results.verdicts import FAILED, HELD, UNPROVEN, Verdict
from balsa_tools.report.markup import printable

MARK = re.compile(rb'<\?xml[^>]*>\s*<testsuites name="balsa chaos"')
_CLASS = "balsa.chaos"
_ELEMENTS = {FAILED: "failure", UNPROVEN: "skipped"}


def document(outcome: Outcome) -> str:
    """Render the outcome. Each verdict is a test case, as is each round without one, and the run as a whole."""
    root = Element("testsuites", name="balsa chaos")
    suite = SubElement(root, "testsuite", name="balsa chaos", time=f"{outcome.seconds:.1f}")
    lengths_s = {each.number: each.to_s - each.from_s for each in outcome.rounds}
    for each in (*outcome.verdicts, *_of_other_rounds(outcome)):
        name = " ".join(
            filter(None, (each.title, each.workload, f"(round {each.round})" if each.round else ""))
        )
        case = SubElement(
            suite, "testcase", classname=_CLASS, name=name, time=f"{lengths_s.get(each.round, 0):.1f}"
        )
        if each.result in _ELEMENTS:
            SubElement(case, _ELEMENTS[each.result], message=each.text).text = "\n".join(
                (*each.seen, *each.requests)
            )
        SubElement(case, "system-out").text = "\n".join(filter(None, (each.text, *each.evidence)))
    whole = SubElement(suite, "testcase", classname=_CLASS, name="the run as a whole")
    summary = [f"{outcome.headline}. {outcome.summary()}", *outcome.gaps(), f"replay: {outcome.replay}"]
    SubElement(whole, "system-out").text = "\n".join(summary)
    is_shown = outcome.status == EXIT_VIOLATED and suite.find("testcase/failure") is not None
    if outcome.status != EXIT_HELD and not is_shown:
        element = Element("failure" if outcome.status == EXIT_VIOLATED else "error", message=outcome.headline)
        element.text = "\n".join([*outcome.findings(), *outcome.checked_lines()])
        whole.insert(0, element)
    suite.set("tests", str(len(suite)))
    for attribute, kind in (("failures", "failure"), ("errors", "error"), ("skipped", "skipped")):
        suite.set(attribute, str(len(suite.findall(f"testcase/{kind}"))))
    return f'<?xml version="1.0" encoding="utf-8"?>\n{printable(tostring(root, encoding="unicode"))}\n'


def _of_other_rounds(outcome: Outcome) -> Iterator[Verdict]:
    """Yield a verdict for each round that was not aimed at a workload."""
    reviewed = {each.round for each in outcome.verdicts}
    for round_ in (each for each in outcome.rounds if each.number not in reviewed):
        about = re.compile(rf"(In|after) round {round_.number}[,:]")
        failures = list(filter(about.search, outcome.violations))
        result = FAILED if failures else HELD if round_.blows else UNPROVEN
        fault = "; ".join(f"{each.fault} {', '.join(each.struck)}" for each in round_.blows) or "no fault"
        yield Verdict(fault, result, " ".join(failures or round_.remarks), round=round_.number)
