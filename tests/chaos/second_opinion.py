"""Checks a history by Wing and Gong's search, which trusts no revision and shares no rule with `verify`."""

from __future__ import annotations

from cluster.chaos import linearizability
from cluster.chaos.consistency import records as r
from cluster.chaos.consistency.traffic import KEYS

_STEPS_PER_OPERATION = 50


def check(history: r.History) -> linearizability.Verdict:
    """Search for an order of the operations on `KEYS`, without conditions, old revisions and serializable reads."""
    events = (event for watch in history.watches for each in watch.responses for event in each.events)
    changes = sorted({each.kv for each in events if each.kv.key in KEYS}, key=lambda each: each.mod_revision)
    sent = (
        each for each in history.operations if each.outcome in (r.OK, r.UNKNOWN) and not each.serializable
    )
    operations = [
        each for each in map(_converted, sent) if each.success and (each.succeeded or each.is_write)
    ]
    linearizability.give_hints(operations, changes)
    return linearizability.check(
        operations, linearizability.MAX_STEPS + _STEPS_PER_OPERATION * len(operations)
    )


def _converted(recorded: r.Operation) -> linearizability.Operation:
    steps, results = [], []
    for step, found in zip(recorded.steps, recorded.results or [()] * len(recorded.steps), strict=True):
        for key in (each for each in KEYS if r.covers(step.key, step.end, each) and not step.revision):
            steps.append(linearizability.Do(step.kind, key, step.value))
            results.append(next(((each.value, each.version) for each in found if each.key == key), None))
    made = linearizability.Operation(recorded.route.client, recorded.called, success=steps)
    if recorded.outcome == r.OK:
        made.returned, made.succeeded, made.results, made.hint = (
            recorded.returned,
            True,
            results,
            recorded.revision,
        )
    return made
