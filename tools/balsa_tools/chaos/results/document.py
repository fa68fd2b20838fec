"""Renders results as the document that `-o json` and `-o yaml` print. Pure."""

import dataclasses
from typing import Any

from balsa_tools.chaos.results.outcome import Outcome
from balsa_tools.chaos.results.verdicts import Verdict


def of_run(outcome: Outcome, report: str) -> dict[str, Any]:
    """Render a run of `balsa chaos`. `report` is the path of its HTML report."""
    rounds = [dataclasses.replace(round_, findings=[]) for round_ in outcome.rounds]
    plain = dataclasses.asdict(
        dataclasses.replace(outcome, rounds=rounds, verdicts=[], violations=[], doubts=[])
    )
    for round_ in plain["rounds"]:
        del round_["findings"]  # They are part of the round's verdict.
    return {
        "status": outcome.status,
        "report": report,
        **plain,
        "verdicts": [of_verdict(verdict) for verdict in outcome.all_verdicts()],
        "violations": [verdict.sentence for verdict in outcome.failures()],
        "doubts": [verdict.sentence for verdict in outcome.doubts],
        "evidence": [dataclasses.asdict(violation) for violation in outcome.evidence],
        "not_tested": [str(omission) for omission in outcome.omissions()],
        "omissions": [dataclasses.asdict(omission) for omission in outcome.omissions()],
    }


def of_verdict(verdict: Verdict) -> dict[str, Any]:
    return {
        "fault": verdict.fault,
        "result": verdict.result.value,
        "text": verdict.statement,
        "label": verdict.label,
        "workload": verdict.workload,
        "habit": verdict.habit,
        "round": verdict.round,
        "evidence": list(verdict.evidence),
        "requests": list(verdict.failed_tries),
        "is_warning": verdict.is_warning,
        "seen": verdict.seen,
        "advice": verdict.advice,
        "spans": [span._asdict() for span in verdict.spans],
        "log": [line._asdict() for line in verdict.log],
    }
