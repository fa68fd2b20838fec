"""One run: from the restored cluster through the scenario's steps, each of which has to reach the baseline."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from cluster.sweep import faults, names, programs
from cluster.sweep.baseline import STUCK, Difference, State
from cluster.sweep.faults import Fault
from cluster.sweep.injection import Injection
from cluster.sweep.names import Resource
from cluster.sweep.observer import Observer
from cluster.sweep.older_view import OlderView
from cluster.sweep.operators import Operator
from cluster.sweep.scenarios import Step, Tools
from cluster.sweep.settings import Settings
from cluster.sweep.writes import Write
from store.component.overload import stretched

RESTLESS, SILENT, FAILED = "never settles", "does not start", "fails"
LOOK_INTERVAL_S = 0.02
CHANGES_MISSED = {faults.HOLD: 1, faults.BREAK: 2}  # of the scenario, unless it waits for the operator

Compare = Callable[[int, State, Sequence[Write]], list[Difference]]  # by the number of the step


@dataclass(slots=True)
class Result:
    fault: Fault | None
    has_struck: bool = False
    writes: Sequence[Write] = ()
    changes: Sequence[Resource] = ()
    watched: frozenset[Resource] = frozenset()
    states: list[State] = field(default_factory=list)  # after each step
    differences: list[Difference] = field(default_factory=list)
    step: str = ""  # the last one that was begun
    waited_s: float = 0.0  # the longest, for a state to equal the baseline
    log: str = ""


class _Ended(Exception):
    def __init__(self, *differences: Difference) -> None:
        self.differences = differences


@dataclass(slots=True)
class Run:
    """Without `compare` it is a baseline run."""

    settings: Settings
    steps: Sequence[Step]
    tools: Tools
    observer: Observer
    operator: Operator
    injection: Injection
    compare: Compare | None = None
    patience_s: float = 0.0

    async def result(self) -> Result:
        injection, result = self.injection, Result(self.injection.fault)
        async with asyncio.TaskGroup() as group:
            tasks = [
                group.create_task(self.operator.keep_running(self._free_leases)),
                group.create_task(self._end_hold()),
            ]
            try:
                await self._go_through(result)
            except _Ended as ended:
                result.differences, result.log = list(ended.differences), await self.operator.log()
            injection.is_over = True
            for task in tasks:
                task.cancel()
        await self._free_leases()
        result.has_struck, result.writes, result.changes = (
            injection.has_struck,
            injection.writes,
            injection.changes,
        )
        result.watched = frozenset(injection.watches.watched)
        return result

    async def _go_through(self, result: Result) -> None:
        await self._quiet(self.settings.pause_s)
        for number, step in enumerate(self.steps):
            result.step = step.name
            if how := await step.failure(self.tools):
                raise _Ended(
                    Difference(FAILED, step.name, text=f"the scenario {how}"), *self._differences(number)
                )
            self.injection.note_activity()
            if number == len(self.steps) - 1:
                await self._last_faults(number, result)
            await self._settle(number, result)
            result.states.append(self.observer.state())
        for check in self.settings.checks:
            if how := await programs.failure_of(
                check, self.tools.environment, self.tools.log, self.tools.timeout_s
            ):
                raise _Ended(Difference(FAILED, check, text=f"the check `{check}` {how}"))

    async def _last_faults(self, number: int, result: Result) -> None:
        """End a hold that no further change will end, or restart the operator on its older view."""
        injection, fault = self.injection, self.injection.fault
        if fault is None or fault.kind not in (faults.STALE, *CHANGES_MISSED):
            return
        if fault.kind == faults.STALE:
            await self._settle(number, result)
            if not injection.has_struck:
                return
            injection.view = OlderView(injection.struck_revision, frozenset(injection.watches.watched))
            injection.watches.hold()
            self.operator.kill()
        await self._quiet(2 * self.settings.pause_s)
        injection.view = None
        self._release()

    async def _end_hold(self) -> None:
        injection, fault = self.injection, self.injection.fault
        while fault is not None and fault.kind in CHANGES_MISSED:
            await asyncio.sleep(LOOK_INTERVAL_S)
            has_missed = injection.changes_since_strike >= CHANGES_MISSED[fault.kind]
            if self._quiet_s() >= (self.settings.pause_s / 2 if has_missed else self.settings.settle_s):
                self._release()

    def _release(self) -> None:
        if self.injection.watches.are_held and self.injection.fault is not None:
            self.injection.watches.release(broken=self.injection.fault.kind == faults.BREAK)
            self.injection.note_activity()

    async def _settle(self, number: int, result: Result) -> None:
        """Wait until nothing is written, and then for a while for the baseline state. Raises _Ended."""
        if self.compare is None:
            await self._quiet(stretched(self.settings.settle_s))
            return
        # What an operator still does after an early step shows after the next one.
        is_early = number < len(self.steps) - 1 and not self.injection.watches.are_held
        await self._quiet(self.settings.pause_s / (2 if is_early else 1))
        began_s = time.monotonic()
        held_s = self.settings.settle_s * self.injection.watches.are_held
        end_s = began_s + held_s + max(self.patience_s, stretched(2 * self.settings.settle_s))
        while (differences := self._differences(number)) and not self._may_go_on(differences):
            if time.monotonic() >= end_s:
                raise _Ended(*differences)
            seen_s = self.observer.changed_at_s
            while self.observer.changed_at_s == seen_s and time.monotonic() < end_s:  # noqa: ASYNC110
                await asyncio.sleep(LOOK_INTERVAL_S)
            await self._quiet(self.settings.pause_s)
        result.waited_s = max(result.waited_s, time.monotonic() - began_s)

    def _may_go_on(self, differences: Sequence[Difference]) -> bool:
        """An operator that hears nothing is to miss the next step too. But a user waits for a deletion to end."""
        return self.injection.watches.are_held and all(each.kind != STUCK for each in differences)

    def _differences(self, number: int) -> list[Difference]:
        return self.compare(number, self.observer.state(), self.injection.writes) if self.compare else []

    async def _quiet(self, quiet_s: float) -> None:
        """Wait until the operator runs and nothing has been written for so long. Raises _Ended."""
        before = self.observer.changes.copy()
        with suppress(TimeoutError):
            async with asyncio.timeout(stretched(self.settings.timeout_s / 2) + quiet_s):
                while self._quiet_s() < quiet_s or not await self._is_still_quiet(quiet_s):  # noqa: ASYNC110
                    await asyncio.sleep(LOOK_INTERVAL_S)
                return
        if not (self.operator.is_up or self.operator.exits):
            raise _Ended(
                Difference(SILENT, "the operator", text="the operator reads no object from the API server")
            )
        (place, count), *_ = (self.observer.changes - before or self.observer.changes).most_common(1)
        subject = names.shown(self.observer.kinds.get(place.resource, ""), place)
        raise _Ended(
            Difference(
                RESTLESS, "the operator", text=f"the writes never stop: {subject} changed {count:,} times"
            )
        )

    async def _is_still_quiet(self, quiet_s: float) -> bool:
        """On a busy machine it may be this process that has heard nothing."""
        await self.observer.caught_up()
        return self._quiet_s() >= quiet_s

    def _quiet_s(self) -> float:
        """An operator that ends again and again may need something of the scenario, such as a definition."""
        if not (self.operator.is_up or self.operator.exits):
            return 0.0
        return time.monotonic() - max(self.observer.changed_at_s, self.injection.active_at_s)

    async def _free_leases(self) -> None:
        """The next life would wait for the lease of this one to run out."""
        while self.injection.leases:
            await self.observer.remove(self.injection.leases.pop())
