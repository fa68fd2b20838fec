"""Injects faults of `balsa chaos` during a measurement: one after another, with pauses before, between
and after."""

from __future__ import annotations

import asyncio
import os
import random
from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import suppress
from time import monotonic

from balsa_base.program.tasks import shielded
from balsa_base.program.waiting import Polls
from balsa_launcher import control, health
from balsa_launcher.client import ClusterClient
from balsa_launcher.errors import ClusterError
from balsa_launcher.faults.kinds import KINDS
from balsa_launcher.health import absences
from balsa_tools.bench.tally import Tally
from balsa_tools.chaos.faults import catalog, plan, schedule, steady, strikes
from balsa_tools.chaos.results.outcome import InjectedFault
from balsa_tools.chaos.syntax import words
from balsa_tools.chaos.syntax.planned import Entry, Strike

RECOVERY_TIMEOUT_S, RECOVERY_INTERVAL_S = 60.0, 0.2


def entries(texts: Sequence[str], seconds: float) -> list[Entry]:
    """Parse the descriptions of the faults to inject during a measurement of `seconds`. Each gets an equal
    share of the time, and by default lasts for the middle third of it. Raises BadPlan."""
    found = [plan.entry(words.split(each), default_for=f"{seconds / len(texts) / 3:.3f}s") for each in texts]
    if any(each.skip_s for each in found):
        raise words.BadPlan("a benchmark measures real time, so its faults cannot skip any")
    return found


def in_force(cluster: ClusterClient) -> list[str]:
    """Return a sentence for each process that is away or has a fault, since the figures then include that."""
    with suppress(ClusterError):
        rows = health.processes(cluster.home)
        states = {
            row["name"]: f"had the fault {', '.join(row['faults'])}" for row in rows if row.get("faults")
        }
        states |= {each.name: f"was {each.condition}" for each in absences.find(rows)}
        return [f"When the run began, {name} {state}." for name, state in states.items()]
    return []


class FaultSchedule(ABC):
    """The faults of one measurement. `blows` has their times, in seconds since the measurement began."""

    def __init__(self, planned: Sequence[Entry], processes: schedule.Processes) -> None:
        """Choose the targets of the faults at random. Raises BadPlan if the cluster has none."""
        self._strikes = [_drawn(each, processes) for each in planned]
        self.blows: list[InjectedFault] = []
        self._refusals: dict[int, str] = {}

    async def inject(self, tally: Tally) -> None:
        part_s = tally.seconds / len(self._strikes)
        for number, strike in enumerate(self._strikes):
            await asyncio.sleep(tally.from_s + (number + 1 / 3) * part_s - monotonic())
            try:
                await self._land(strike, tally.from_s)
            except ClusterError as error:
                self._refusals[number] = str(error)

    def left_out(self, seconds: float) -> list[str]:
        """Return a message for each planned fault that was refused, and one if a measurement of this length
        ended before all others were injected."""
        late = len(self._strikes) - len(self._refusals) - sum(each.from_s < seconds for each in self.blows)
        refused = [
            f"The fault {self._strikes[at].fault} was not injected: {why}."
            for at, why in self._refusals.items()
        ]
        return [*refused, "The measurement ended before a fault was injected."] if late else refused

    @abstractmethod
    async def _land(self, strike: Strike, zero_s: float) -> None:
        """Inject a fault, and add it to `blows`. Raises ClusterError."""

    @abstractmethod
    async def heal(self) -> None:
        """End the faults that are still in force."""

    @abstractmethod
    async def until_well(self) -> str:
        """Wait until the cluster has recovered. Return "", or what is still wrong after a timeout."""


class Faults(FaultSchedule):
    """The faults of one measurement of a Balsa cluster, whose supervisor injects them."""

    def __init__(self, ask: ClusterClient, planned: Sequence[Entry]) -> None:
        super().__init__(planned, strikes.victims(ask.home))
        self._cluster = ask
        self._standing = {each for row in strikes.processes(ask.home).values() for each in row["faults"]}
        self._landings: list[asyncio.Future[tuple[int, list[str]]]] = []

    async def _land(self, strike: Strike, zero_s: float) -> None:
        began: list[float] = []
        landing = asyncio.to_thread(
            catalog.land, self._cluster, strike, os.getpid(), begins=lambda: began.append(monotonic())
        )
        self._landings.append(asyncio.ensure_future(landing))
        # The injection is shielded, since a thread cannot be cancelled, and `heal` needs its lease.
        _, struck = await shielded(self._landings[-1])
        from_s = began[0] - zero_s
        self.blows.append(
            InjectedFault(str(strike.fault), struck, strike.entry.leader, from_s, from_s + strike.for_s)
        )

    async def heal(self) -> None:
        landed = await asyncio.gather(*self._landings, return_exceptions=True)
        if leases := [each[0] for each in landed if isinstance(each, tuple)]:
            with suppress(ClusterError):  # the leases end with this process anyway
                control.call(self._cluster.home, {"op": "heal", "ids": leases})

    async def until_well(self) -> str:
        """Wait until all targets of the faults have recovered. Return "", or what is still wrong after
        the timeout.
        """
        struck = {name for each in self.blows for name in each.struck}
        async for _ in Polls(RECOVERY_TIMEOUT_S, RECOVERY_INTERVAL_S):
            if not (why := await asyncio.to_thread(steady.unwell, self._cluster, struck, self._standing)):
                break
        return why


def _drawn(entry: Entry, processes: schedule.Processes) -> Strike:
    rng = random.SystemRandom()
    names = [] if KINDS[entry.kind].of_pods else schedule.candidates(entry, processes)
    count = (
        0
        if entry.leader or entry.hosting or not names
        else entry.count or (len(names) if entry.target == "all" else 1)
    )
    return schedule.drawn(entry, sorted(rng.sample(names, count)), rng)
