"""All runs: the baseline runs, then each fault, then again whatever differed.

A run that differs may only be slow: many operators retry after a minute. So its repetition waits that long, unless
such waits have been in vain. Once an operator has recovered late, such repetitions come last.
"""

from __future__ import annotations

import statistics
import time
from collections import Counter, deque
from collections.abc import Callable, Sequence
from functools import lru_cache

from cluster.sweep import faults, outcome, writes
from cluster.sweep.baseline import Baseline, Difference, Scope, State
from cluster.sweep.faults import Fault
from cluster.sweep.fields import Ignored
from cluster.sweep.names import Names, Place, Resource
from cluster.sweep.outcome import Finding, Outcome, Trial
from cluster.sweep.run import RESTLESS, Result
from cluster.sweep.settings import Settings, Unproven
from cluster.sweep.stage import Stage
from cluster.sweep.writes import Write

CALM_RUNS = 3
WAITS_IN_VAIN = 2  # for one family of faults
SHOWN_WRITES = 30
BASELINES = 64

Tell = Callable[[str], None]
Replay = Callable[[str], str]


class Calm:
    """What the baseline runs have taught."""

    def __init__(self, runs: Sequence[Result], ignored: Sequence[Ignored]) -> None:
        self._runs, self._ignored = runs, tuple(ignored)
        self.names = Names(
            [{*(each.target.place for each in run.writes), *_places(run.states)} for run in runs]
        )
        by_run = [writes.points(run.writes, self.names) for run in runs]
        order, self.is_in_order = writes.common(by_run)
        self.writes = {point: by_run[0][point] for point in order}
        self._written = [each for run in runs for each in run.writes]
        self._changed = frozenset(each for run in runs for each in run.changes)
        self._baseline = lru_cache(BASELINES)(self._make_baseline)

    def faults(self) -> list[Fault]:
        return faults.plan(self.writes, self._runs[0].changes, self._runs[0].watched)

    def stuck(self) -> list[Difference]:
        return self._baseline(-1, self._scope(())).stuck()

    def compare(self, step: int, state: State, written: Sequence[Write]) -> list[Difference]:
        return self._baseline(step, self._scope(written)).differences(state)

    def _scope(self, written: Sequence[Write]) -> Scope:
        targets = {each.target for each in (*self._written, *written) if each.effective}
        statuses: frozenset[Resource] = frozenset(
            each.place.resource for each in targets if each.subresource == "status"
        )
        return Scope(self._changed | {each.place.resource for each in targets}, statuses, self._ignored)

    def _make_baseline(self, step: int, scope: Scope) -> Baseline:
        return Baseline([run.states[step] for run in self._runs], self.names, scope)


def _places(states: Sequence[State]) -> set[Place]:
    return {place for state in states for place in (*state.objects, *state.creations)}


class Sweep:
    def __init__(self, stage: Stage, settings: Settings, found: Outcome, tell: Tell, replay: Replay) -> None:
        self._stage, self._settings, self._found, self._tell, self._replay = (
            stage,
            settings,
            found,
            tell,
            replay,
        )
        self._end_s = time.monotonic() + settings.budget_s
        self._in_vain: Counter[str] = Counter()
        self._recovers_late: set[str] = set()

    async def run(self, ignored: Sequence[Ignored]) -> None:
        """Fill in the outcome. Raises Unproven, BadPlan."""
        runs = await self._baseline_runs()
        if not runs:
            return
        baseline = self._baseline = Calm(runs, ignored)
        if not baseline.writes:
            raise Unproven("the operator writes nothing in this scenario, or never the same twice")
        self._found.writes = [point.target.shown(self._stage.observer.kinds) for point in baseline.writes]
        if stuck := baseline.stuck():
            runs[0].differences, runs[0].log = stuck, await self._stage.operator.log()
            self._keep(runs[0], "")
        trials = {
            each: Trial(self._name(each), self._cause(each))
            for each in faults.chosen(baseline.faults(), self._settings.only)
        }
        self._found.trials = list(trials.values())
        await self._try_all(trials)
        self._found.restore_s = round(statistics.median(self._stage.restore_s), 3)

    async def _baseline_runs(self) -> list[Result]:
        """Return none if the operator never settles, which is a finding. Raises Unproven."""
        runs: list[Result] = []
        failed = None
        while len(runs) < CALM_RUNS:
            self._tell(f"baseline run {len(runs) + 1} of {CALM_RUNS}")
            result = await self._stage.run(None, Names())
            if not result.differences:
                runs.append(result)
            elif result.differences[0].kind != RESTLESS:
                raise Unproven(
                    f"without any fault, {result.differences[0].text}\nThe operator's log:\n{result.log}"
                )
            elif failed is not None:
                self._keep(result, "")
                return []
            else:
                failed = result
        if not any(run.writes for run in runs):
            raise Unproven(
                f"the operator writes nothing in this scenario. Its log:\n{await self._stage.operator.log()}"
            )
        return runs

    async def _try_all(self, trials: dict[Fault, Trial]) -> None:
        waiting: deque[tuple[Fault, Result | None]] = deque((each, None) for each in trials)
        while waiting and time.monotonic() < self._end_s:
            fault, suspect = waiting.popleft()
            began_s, trial = time.monotonic(), trials[fault]
            self._tell(
                f"{fault} again" if suspect else f"run {self._found.runs + 1} of {len(trials)}: {fault}"
            )
            if suspect is not None:
                trial.verdict = await self._repeat(fault, suspect)
            elif not (result := await self._run(fault, self._settings.settle_s)).differences:
                trial.verdict = outcome.SAME if result.has_struck else outcome.NOT_REACHED
            else:
                trial.verdict = outcome.UNCONFIRMED
                (waiting.append if fault.family in self._recovers_late else waiting.appendleft)(
                    (fault, result)
                )
            trial.seconds = round(trial.seconds + time.monotonic() - began_s, 2)

    async def _repeat(self, fault: Fault, first: Result) -> str:
        is_known = any(set(first.differences) <= set(each.differences) for each in self._found.findings)
        waits = fault.family in self._recovers_late or not (
            is_known or self._in_vain[fault.family] >= WAITS_IN_VAIN
        )
        again = await self._run(fault, self._settings.patience_s if waits else 2 * self._settings.settle_s)
        again.differences = [each for each in again.differences if each in first.differences]
        if again.differences and first.has_struck and again.has_struck:
            self._in_vain[fault.family] += waits
            self._keep(again, self._name(fault))
            return outcome.DIFFERS
        if again.log or again.waited_s < 2 * self._settings.settle_s:
            return outcome.UNREPEATED
        self._recovers_late.add(fault.family)
        self._found.slowest_recovery_s = max(self._found.slowest_recovery_s, round(again.waited_s, 1))
        return outcome.LATE

    async def _run(self, fault: Fault, retry_timeout_s: float) -> Result:
        return await self._stage.run(fault, self._baseline.names, self._baseline.compare, retry_timeout_s)

    def _keep(self, result: Result, name: str) -> None:
        cause = self._cause(result.fault) if result.fault else "without any fault"
        lines = list(writes.lines(result.writes, self._stage.observer.kinds))
        if len(lines) > 2 * SHOWN_WRITES:
            lines[SHOWN_WRITES:-SHOWN_WRITES] = [f"… {len(lines) - 2 * SHOWN_WRITES:,} more"]
        self._found.findings.append(
            Finding(name, cause, result.step, result.differences, lines, result.log, self._replay(name))
        )

    def _name(self, fault: Fault) -> str:
        return str(fault) if self._baseline.is_in_order else fault.lasting_name()

    def _cause(self, fault: Fault) -> str:
        return fault.shown(self._stage.observer.kinds)
