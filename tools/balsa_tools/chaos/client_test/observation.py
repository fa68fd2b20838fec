"""Starts the program for the first time, and learns its habits while no fault is in force. Everything raises
ClusterError."""

import time
from collections.abc import Sequence
from dataclasses import dataclass, replace

from balsa_launcher.errors import ClusterError
from balsa_tools.chaos.client_test import leases, normal
from balsa_tools.chaos.client_test.habits import Habits, Window, directory
from balsa_tools.chaos.client_test.instance import Instance, ending
from balsa_tools.chaos.client_test.leases import MAX_TTL_S
from balsa_tools.chaos.client_test.normal import Normal
from balsa_tools.chaos.client_test.options import REPLICA_VARIABLE
from balsa_tools.chaos.client_test.recovery import Recovery
from balsa_tools.chaos.client_test.stage import Stage
from balsa_tools.chaos.client_test.watches import View
from balsa_tools.chaos.results.verdicts import Omission

_LEAST_RUNS = 2
_MOST_RUNS = 8
_LEAST_BASELINE_S = 3.0
_IDLE_S = (
    2.5  # Writes during this time do not come from the command. It lasts at least as long as --tolerate.
)
_LONGEST_FIRST_RUN_S = 600.0
_MOST_IDLE_S = 12.0
_MOST_BASELINES = 4  # A program that is still starting is observed again.
_SILENCE = (
    "The program has sent no request to the temporary store. It has to stay in the foreground, and to connect to "
    "$ETCDCTL_ENDPOINTS, as in --app './service --endpoints $ETCDCTL_ENDPOINTS'. If it needs longer to start, "
    "raise --recover."
)


@dataclass(frozen=True, slots=True)
class Observed:
    habits: Habits
    start: Habits  # of the last instance's starts
    recovery: Recovery


class Observation:
    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._omissions: list[Omission] = []
        self._has_short_lived_clients = False  # as a shell script has

    async def start(self) -> None:
        """Start all instances, and return when they use the store and the command passes."""
        for instance in self._stage.instances:
            instance.start()
        await self._await_start()

    async def observe(self) -> Observed:
        stage = self._stage
        for _ in range(_MOST_BASELINES):
            first_start = Window(list(stage.instances[-1].requests), 0.0)
            habits, expected, is_steady = await self._baseline()
            if not self._has_started():  # A script has seeded the store, and the program itself comes later.
                await self._await_start()
            elif is_steady:
                break
        recovery = Recovery(stage, expected)
        if stage.is_one_shot:
            return Observed(habits, habits, recovery)
        await self._control(recovery)
        habits = habits.after_restart(
            [request for instance in stage.instances for request in instance.requests]
        )
        restart = Window(list(stage.instances[-1].requests), recovery.usual_start_s)
        return Observed(habits, Habits([first_start, restart], Window([], 0.0), stage.history), recovery)

    def omissions(self, expected: Normal) -> list[Omission]:
        """Return the watches and leased keys that the trials have not covered. Call this after the trials."""
        history = self._stage.history
        present = Normal.observed(self._views(), self._holdings(), history, history.revision, Window([], 0.0))
        known = {*expected.names(), *(omission.what for omission in self._omissions)}
        reason = "the program did not have it all the time while it was observed"
        late = [Omission(name, reason, "--ready CHECK") for name in present.names() if name not in known]
        return [*self._omissions, *late]

    # ---- the start

    async def _await_start(self) -> None:
        stage = self._stage
        began_s = time.time()
        stage.runs.clear()

        def has_passed() -> bool:
            return not stage.has_command or (bool(stage.runs) and stage.runs[-1].failure is None)

        def is_over() -> bool:
            if not any(instance.obstacle for instance in stage.instances):
                stage.start_exercising()  # Some programs make their first request for the command.
            return bool(stage.exited()) or (self._has_started() and has_passed())

        is_in_time = await stage.until(is_over, stage.application.start_s)
        # The command has no time limit until it has passed once, and may be waiting for a program that has failed.
        if not stage.exited() and all(instance.requests for instance in stage.instances):
            await stage.until(
                lambda: stage.runs or stage.exited() or not stage.has_command, _LONGEST_FIRST_RUN_S
            )
        await (stage.stop_exercising() if has_passed() else stage.abort_exercising())
        await stage.refresh()
        self._require_running()
        for instance in stage.instances:
            if instance.obstacle and not stage.is_one_shot:
                raise self._error(f"The program has not started: {instance.obstacle}.", [instance])
            if not instance.requests:
                failure = stage.runs[-1].failure if stage.runs else None
                hint = f" The command fails too: {failure}." if failure else ""
                raise self._error(f"{_SILENCE}{hint}", [instance])
        if not has_passed():
            failure = stage.runs[-1].failure if stage.runs else "it does not end"
            raise self._error(f"The command fails without a fault: {failure}.", stage.instances)
        if not is_in_time and not self._has_started():
            halfway_s = began_s + stage.application.start_s / 2
            if silent := [
                instance for instance in stage.instances if instance.requests[-1].time_s < halfway_s
            ]:
                text = (
                    "Every process that has sent a request has exited, as a script does that seeds the store."
                )
                raise self._error(f"{text} {_SILENCE}", silent)
            self._has_short_lived_clients = True

    def _has_started(self) -> bool:
        return self._stage.is_one_shot or all(
            instance.obstacle is None and (instance.has_live_client or self._has_short_lived_clients)
            for instance in self._stage.instances
        )

    def _require_running(self) -> None:
        stage = self._stage
        if not (exited := stage.exited()) or stage.is_one_shot:
            return
        status = exited[0].program.status or 0
        if len(stage.instances) > 1:
            text = (
                f"Only {len(stage.instances) - len(exited)} of {len(stage.instances)} instances stay up without a "
                f"fault: {exited[0]} has exited ({ending(status)}). Each instance has its number in "
                f"${REPLICA_VARIABLE}, from which it can derive its ports and files."
            )
            raise self._error(text, exited)
        if status or stage.has_command:
            raise self._error(f"The program has exited with status {status}, without a fault.", exited)
        stage.is_one_shot = True

    def _error(self, text: str, instances: Sequence[Instance]) -> ClusterError:
        lines = instances[0].last_output()
        whose = (
            "The program's last output"
            if len(self._stage.instances) == 1
            else f"The output of {instances[0]}"
        )
        return ClusterError("\n    ".join([f"{text} {whose}:", *lines]) if lines else text)

    # ---- the habits

    async def _baseline(self) -> tuple[Habits, Normal, bool]:
        """Observe the program once, and also tell whether it has had its watches and leased keys all the time."""
        stage = self._stage
        await stage.settle()
        revision = stage.history.revision
        was_one_shot = stage.is_one_shot
        watched = [{watch.aim for watch in view.watches} for view in self._views()]
        leased = {directory(holding.change.key) for holding in self._holdings()}
        runs: list[Window] = []
        while len(runs) < _LEAST_RUNS or (
            len(runs) < _MOST_RUNS and sum(run.seconds for run in runs) < _LEAST_BASELINE_S
        ):
            runs.append(await stage.drive())
            self._require_running()
            if runs[-1].failure:
                raise self._error(f"The command fails without a fault: {runs[-1].failure}.", stage.instances)
        idle = await stage.idle(0.0 if stage.is_one_shot else max(_IDLE_S, stage.application.patience_s))
        while not stage.is_one_shot and self._needs_more_time(Habits(runs, idle, stage.history), revision):
            idle = idle.followed_by(await stage.idle(_IDLE_S))
            self._require_running()
        self._require_running()
        habits = Habits(runs, idle, stage.history)
        if stage.is_one_shot:
            return habits, Normal({}, {}, (), frozenset()), was_one_shot
        views = self._views()
        has_new_watch = any(
            watch.is_open and watch.aim not in aims
            for view, aims in zip(views, watched, strict=True)
            for watch in view.watches
        )
        has_new_role = any(
            holding.renewed_s and directory(holding.change.key) not in leased for holding in self._holdings()
        )
        expected = Normal.observed(views, self._holdings(), stage.history, revision, idle)
        is_settling = len(stage.instances) > 1 and habits.has_ended_handovers()
        return habits, expected, not (has_new_watch or has_new_role or is_settling)

    def _needs_more_time(self, habits: Habits, revision: int) -> bool:
        """Tell whether a timer has not shown its rhythm yet, or a lease whether the program renews it."""
        idle = habits.idle
        if habits.has_unmeasured_timer() and idle.seconds < _MOST_IDLE_S:
            return True
        return any(
            holding.renewed_s is None
            and idle.seconds < holding.ttl_s <= MAX_TTL_S
            and not habits.writes_unasked(habits.family(holding.change.key))
            for holding in normal.held_since(self._holdings(), habits.history, revision)
        )

    async def _control(self, recovery: Recovery) -> None:
        """Restart the program without a fault. What does not come back then cannot be expected after a fault."""
        stage = self._stage
        began_s = time.time()
        await recovery.restart()
        if not recovery.is_well:
            at_first = recovery.normal
            recovery.normal = self._still_present(at_first, began_s)
            reason = "the program did not have it again after a restart without a fault"
            lost = [name for name in at_first.names() if name not in recovery.normal.names()]
            self._omissions += (Omission(name, reason) for name in lost)
            began_s = time.time()
            judgement = await recovery.restart()
            if not recovery.is_well:
                text = f"The program does not work after a restart without a fault: {judgement.text}."
                raise self._error(
                    f"{text} --after-start can run a command after each start.", stage.instances
                )
        recovery.usual_start_s = time.time() - began_s

    def _still_present(self, expected: Normal, since_s: float) -> Normal:
        watched = [{watch.aim for watch in view.watches if watch.is_open} for view in self._views()]
        holdings = self._holdings()
        recent = (request for request in self._stage.requests if request.time_s > (since_s + time.time()) / 2)
        return replace(
            expected,
            watches={
                aim: watch for aim, watch in expected.watches.items() if all(aim in aims for aims in watched)
            },
            some_watches={
                aim: watch
                for aim, watch in expected.some_watches.items()
                if any(aim in aims for aims in watched)
            },
            roles=[role for role in expected.roles if len(role.kept_since(holdings, since_s)) >= role.count],
            chores=expected.chores.intersection(normal.chores_in(recent)),
        )

    def _views(self) -> list[View]:
        return [View(instance.requests) for instance in self._stage.instances]

    def _holdings(self) -> list[leases.Holding]:
        requests = [request for instance in self._stage.instances for request in instance.requests]
        return leases.holdings(requests, self._stage.history)
