"""One run: watch the program without a fault, and then carry out each trial on a program that works."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace

from balsa_launcher.client import ClusterClient
from balsa_launcher.errors import ClusterError
from balsa_launcher.store_access import StoreAccess
from balsa_store.client import StoreError
from balsa_tools.chaos.application import trials
from balsa_tools.chaos.application.habits import Habits, Window
from balsa_tools.chaos.application.stage import Stage
from balsa_tools.chaos.application.trials import Trial, Trials
from balsa_tools.chaos.probes import command_probe
from balsa_tools.chaos.results import terminal
from balsa_tools.chaos.results.outcome import Outcome
from balsa_tools.chaos.results.verdicts import HELD, UNPROVEN, Omission, Verdict
from balsa_tools.chaos.syntax import checks
from balsa_tools.report.markup import printable

_LEAST_RUNS, _MOST_RUNS, _LEAST_BASELINE_S = 2, 8, 3.0
_IDLE_S, _MOST_IDLE_S = 2.5, 12.0  # Writes during this time do not come from the command.
_UNUSED = {
    trials.LOSE_REPLY: "writes",
    trials.STALE_READ: "serializable reads",
    trials.COMPACT_WATCH: "lasting watch",
    trials.DELAY_WATCH: "list before a lasting watch",
    trials.EXPIRE_LEASE: "key whose lease it depends on",
}


@dataclass(frozen=True, slots=True)
class Application:
    """What to test. `start_s` is how long the program may take to start, and `patience_s` to react to a fault."""

    program: str
    command: str | None
    kinds: Collection[str]
    start_s: float
    patience_s: float


async def run(
    cluster: ClusterClient, application: Application, outcome: Outcome, say: Callable[[str], None]
) -> None:
    """Test the application, and add the verdicts to `outcome`. Whatever ends the run early becomes its doubt."""
    try:
        async with AsyncExitStack() as stack, asyncio.TaskGroup() as tasks:
            exercise = None
            if application.command:
                check = checks.of_command(application.command, 0.0)
                exercise = await stack.enter_async_context(command_probe.opened(check, cluster.home))
            store = await stack.enter_async_context(StoreAccess.of(cluster.home, cluster.spec).client())
            stage = Stage(cluster, store, application.program, exercise, application.start_s)
            stack.callback(stage.kill)
            followers = [tasks.create_task(stage.follow_history()), tasks.create_task(stage.follow_record())]
            await _Run(stage, application, outcome, say).run()
            for follower in followers:
                follower.cancel()
    except* (ClusterError, StoreError) as errors:
        first: BaseException = errors
        while isinstance(first, BaseExceptionGroup):
            first = first.exceptions[0]
        outcome.add_doubt(printable(str(first)))


class _Run:
    def __init__(
        self, stage: Stage, application: Application, outcome: Outcome, say: Callable[[str], None]
    ) -> None:
        self._stage = stage
        self._application = application
        self._outcome = outcome
        self._say = say

    async def run(self) -> None:
        stage = self._stage
        self._require_passed(await stage.restart())
        stage.is_one_shot = not stage.has_exercise and stage.program.status == 0
        if not stage.requests:
            raise ClusterError(self._silence())
        self._say(f"Watching {stage.requests[-1].client} without a fault.")
        observed_from_s = time.time()
        plan = Trials(stage, await self._observe(), observed_from_s, self._application.patience_s)
        chosen = [trial for trial in plan.all() if trial.kind in self._application.kinds]
        random.Random(self._outcome.seed).shuffle(chosen)
        self._outcome.not_tested += [*self._unused(chosen), *plan.untried]
        if not chosen:
            raise ClusterError(
                "No fault found anything to strike. Give a command that exercises the program after --."
            )
        for trial in chosen:
            judgement = await self._try(trial)
            if trial is not chosen[-1] and not stage.is_one_shot:
                await self._recover(judgement)
        if all(verdict.result == UNPROVEN for verdict in self._outcome.verdicts):
            raise ClusterError("No fault has shown whether the program is right.")

    async def _observe(self) -> Habits:
        stage = self._stage
        runs: list[Window] = []
        while len(runs) < _LEAST_RUNS or (
            len(runs) < _MOST_RUNS and sum(run.seconds for run in runs) < _LEAST_BASELINE_S
        ):
            if stage.is_one_shot:
                await stage.prepare()
            runs.append(await stage.drive())
            self._require_passed(runs[-1])
        idle = await stage.idle(0.0 if stage.is_one_shot else _IDLE_S)
        while (
            habits := Habits(runs, idle, stage.history)
        ).has_unmeasured_timer() and idle.seconds < _MOST_IDLE_S:
            idle = idle.followed_by(await stage.idle(_IDLE_S))
        return habits

    def _require_passed(self, window: Window) -> None:
        stage = self._stage
        status = stage.program.status
        if status or (status == 0 and stage.has_exercise):
            raise ClusterError(
                self._with_output(f"The program has exited with status {status}, without a fault.")
            )
        if window.failure:
            hint = "" if stage.requests else f" {self._silence()}"
            raise ClusterError(
                self._with_output(f"The command fails without a fault: {window.failure}.{hint}")
            )

    def _silence(self) -> str:
        return (
            "The program has sent no request to the temporary store. It has to stay in the foreground, and to "
            "connect to $ETCDCTL_ENDPOINTS, as in --app './service --endpoints $ETCDCTL_ENDPOINTS'."
        )

    def _with_output(self, text: str) -> str:
        lines = self._stage.program.last_lines()
        return "\n    ".join([f"{text} The program's last output:", *lines]) if lines else text

    def _unused(self, chosen: list[Trial]) -> Iterator[Omission]:
        for kind, habit in _UNUSED.items():
            if kind in self._application.kinds and all(trial.kind != kind for trial in chosen):
                yield Omission(kind, f"the program showed no {habit}")

    async def _try(self, trial: Trial) -> Verdict:
        outcome = self._outcome
        self._stage.forget_details()
        began_s = time.time()
        judgement = await trial.run()
        verdict = replace(judgement, fault=trial.kind, label=str(trial))
        self._say(terminal.trial(outcome.add_trial(verdict, began_s, time.time())))
        return judgement

    async def _recover(self, judgement: Verdict) -> None:
        """Make sure that the next trial begins with a program that works, so that it is not blamed for this one."""
        stage = self._stage
        seems_well = judgement.result == HELD and stage.program.status is None
        if seems_well and (stage.has_just_passed or not (await stage.drive()).failure):
            return
        # A bug may have left wrong data, so the program starts as it did at first.
        if failure := (await stage.restart(with_empty_store=True)).failure:
            raise ClusterError(
                f"The run ends early, because the command fails even after a new start: {failure}."
            )
