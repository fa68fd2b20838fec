"""`balsa chaos --observe`: checks a cluster while somebody else breaks it, and tells what its processes do."""

from __future__ import annotations

import asyncio
import math
import signal
import time
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from datetime import datetime
from pathlib import Path

from cluster import control
from cluster.chaos import api_check, elections
from cluster.chaos.consistency.kubernetes_rules import KubernetesRules
from cluster.chaos.happenings import ENDED, STARTED, Happening, LogReader, Narrator
from cluster.chaos.outcome import Mark, Outcome
from cluster.chaos.planned import Plan
from cluster.chaos.store_check import StoreCheck
from cluster.client import ClusterClient
from cluster.errors import ClusterError

_POLL_S = 0.1
_FULL_OPERATIONS = 5000  # about a minute's, so that a violation is told soon
_MAX_MARKS = 2000


class Observation:
    def __init__(
        self, cluster: ClusterClient, plan: Plan, say: Callable[[str], None], export: Path | None = None
    ) -> None:
        self._cluster, self._say = cluster, say
        self._plan = replace(plan, rounds=0, store_compaction="never")
        self._began = time.monotonic()
        self._outcome = Outcome(plan.seed, time.time())
        self._store = StoreCheck(cluster, self._plan, self._outcome, self._elapsed_s, export)
        self._logs = LogReader(cluster.home)
        last = elections.before(cluster.home, self._outcome.began)
        self._narrator = Narrator(last.leader, last.term) if last else Narrator("", 0)
        self._ended: set[str] = set()  # the processes that have not been seen to run again
        self._rules: KubernetesRules | None = None
        self._reported = 0  # of the violations

    async def run(self) -> Outcome:
        """Observe until Ctrl-C or the plan's end. A second Ctrl-C gives up the check of the last history."""
        stop = asyncio.Event()
        task = asyncio.create_task(self._observe(stop))
        for number in (signal.SIGINT, signal.SIGTERM):
            asyncio.get_running_loop().add_signal_handler(
                number, lambda: task.cancel() if stop.is_set() else stop.set()
            )
        try:
            await task
        except asyncio.CancelledError:
            self._outcome.interrupted = True
        except ClusterError as error:
            self._outcome.doubts.append(f"The observation could not go on: {error}.")
        if self._rules is not None:
            self._outcome.add_findings(self._rules.findings)
        if not self._outcome.checked and not self._outcome.doubts:
            self._outcome.doubts.append("Nothing could be checked.")
        self._outcome.finish(self._elapsed_s())
        return self._outcome

    async def _observe(self, stop: asyncio.Event) -> None:
        control.call(self._cluster.home, {"op": "status"})  # raises if the cluster is down
        async with AsyncExitStack() as opened:
            if not self._cluster.spec.is_store_only:
                checking = api_check.running(self._cluster, self._plan.seed, self._elapsed_s)
                self._rules = await opened.enter_async_context(checking)
            opened.push_async_callback(self._store.close)
            recording = asyncio.create_task(self._record())
            opened.push_async_callback(asyncio.wait, [recording])
            opened.callback(recording.cancel)
            while not stop.is_set() and self._elapsed_s() < self._plan.seconds:
                await asyncio.sleep(_POLL_S)
                if recording.done():
                    recording.result()
                self._tell([*self._logs.news(), *await self._restarts()], time.time())
                self._tell_violations()
            self._tell(self._logs.news(), math.inf)

    async def _record(self) -> None:
        await self._store.keep_recording()
        self._say("Observing. Nothing is injected: break what you like, and end this with Ctrl-C.")
        await self._store.keep_bounded(_FULL_OPERATIONS)

    async def _restarts(self) -> list[Happening]:
        """Ask the supervisor which of the ended processes run again, which it does not log."""
        if self._ended:
            with suppress(ClusterError):
                status = await asyncio.to_thread(lambda: control.call(self._cluster.home, {"op": "status"}))
                uptimes_s = {each["name"]: each["uptime_s"] for each in status["processes"] if each["pid"]}
                started = self._ended & uptimes_s.keys()
                self._ended -= started
                return [Happening(time.time() - uptimes_s[each], STARTED, each) for each in sorted(started)]
        return []

    def _tell(self, news: list[Happening], now: float) -> None:
        for happening, text in self._narrator.tell(news, now):
            if happening.kind == ENDED:
                self._ended.add(happening.process)
            self._say(f"  {datetime.fromtimestamp(happening.at):%H:%M:%S}  {text}")
            if len(self._outcome.marks) < _MAX_MARKS:
                at_s = max(happening.at - self._outcome.began, 0.0)
                self._outcome.marks.append(Mark(at_s, "processes", text, happening.kind != ENDED))

    def _tell_violations(self) -> None:
        if self._rules is not None and self._rules.findings.violations:
            self._outcome.add_violations(self._rules.findings.violations)
        for text in self._outcome.violations[self._reported :]:
            self._say(f"  {datetime.now():%H:%M:%S}  ✗ {text}")
        self._reported = len(self._outcome.violations)

    def _elapsed_s(self) -> float:
        return time.monotonic() - self._began
