"""Boots a cluster once, and plays the plan of one seed on it."""

from __future__ import annotations

import asyncio
import logging
import random
import time
from typing import NamedTuple

from tests.sim.cluster import convergence, determinism, pki, plan, programs
from tests.sim.cluster.cluster import Cluster, report_unless_dead
from tests.sim.cluster.faults import Faults
from tests.sim.cluster.history import Change, History
from tests.sim.cluster.invariants import Invariants
from tests.sim.cluster.journal import Journal, Violation
from tests.sim.cluster.ledgers import Budget, Quota
from tests.sim.cluster.loop import Loop
from tests.sim.cluster.plan import Step
from tests.sim.cluster.probes import Probes, check_progress
from tests.sim.cluster.process import elapsed_s
from tests.sim.cluster.programs import APISERVERS, CANDIDATES, MEMBERS, NODES
from tests.sim.cluster.user import User

_SETTLE_S = 900.0  # beyond the longest backoff, and the period at which quotas are counted again
_STABLE_S = 2  # for which a cluster that has converged must stay so


class Outcome(NamedTuple):
    digest: str
    violation: Violation | None
    revisions: int
    virtual_s: float


class Simulation:
    """The part that a whole cluster and a store by itself have in common."""

    grids_s = (0.002, 0.01, 0.02)  # of the network; a seed draws one

    def __init__(self) -> None:
        self.loop = Loop()
        self.loop.set_exception_handler(report_unless_dead)
        self.journal = Journal()
        logging.getLogger().handlers[:] = [self.journal]
        pki.write(programs.PKI, programs.SHARED_URL, MEMBERS, NODES)
        self.history = History(self.journal)
        self.history.listen()
        self.cluster = Cluster(self.loop, self.journal)
        self.faults = Faults(self.cluster, self.history)
        determinism.hash_by_first_use()

    def boot(self) -> None:
        """Bring up what all seeds begin with."""
        self._run(self._boot())
        assert self.journal.violation is None, self.journal.violation

    def play(self, seed: int, steps: list[Step], is_traced: bool = False) -> Outcome:
        """Run the steps, and stop at the first violation. This uses up the booted cluster."""
        determinism.reseed(seed)
        self.loop.rng.seed(f"world {seed}")
        self.loop.network.grid_s = self.loop.rng.choice(self.grids_s)
        self.journal.is_traced = is_traced
        logging.getLogger().setLevel(logging.INFO if is_traced else logging.WARNING)
        began = self.history.revision, elapsed_s()
        self._run(self._play(seed, steps))
        revisions, virtual_s = self.history.revision - began[0], elapsed_s() - began[1]
        return Outcome(self.journal.digest, self.journal.violation, revisions, virtual_s)

    def _run(self, work) -> None:
        tasks = self.loop.create_task(work), self.loop.create_task(self.journal.violated.wait())
        self.loop.run_until_complete(asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED))
        if tasks[0].done():
            tasks[0].result()

    async def _boot(self) -> None:
        for name in self.cluster.member_names:
            self.cluster.start(name)
        await asyncio.sleep(2)

    async def _play(self, seed: int, steps: list[Step]) -> None:
        await asyncio.gather(*(self._take_in_time(seed, each) for each in steps))

    async def _take_in_time(self, seed: int, step: Step) -> None:
        await asyncio.sleep(step.at_s)
        self.journal.note(str(step))
        await self._take(step, random.Random(f"step {seed} {step.number}"))

    async def _take(self, step: Step, rng: random.Random) -> None:
        work = [self.faults.inject(step, rng)]
        if step.kind == plan.SLOW_STORE:
            work.append(check_progress(self.cluster.member_names, step.length_s, self.journal.violate))
        await asyncio.gather(*work)


class WholeCluster(Simulation):
    draw = staticmethod(plan.of_cluster)

    def __init__(self) -> None:
        super().__init__()
        history, violate = self.history, self.journal.violate
        invariants = Invariants(history, self.cluster.runtimes, violate)
        self._checkers = invariants, Quota(history, violate), Budget(history, violate)
        history.observer = self._check
        self.cluster.on_container_start = invariants.container_started
        self.faults.on_write_of_candidate = invariants.write_is_sent
        self._user = User(history, self.journal)
        self._probes = Probes(self.cluster, history, lambda: self.faults.compacted)

    def _check(self, kind: str, change: Change) -> None:
        for checker in self._checkers:
            checker.changed(kind, change)

    async def _boot(self) -> None:
        await super()._boot()
        for names in (APISERVERS[:2], CANDIDATES + NODES):
            for name in names:
                self.cluster.start(name)
            await asyncio.sleep(2)
        await self._user.furnish()
        await self._settle()

    async def _play(self, seed: int, steps: list[Step]) -> None:
        await super()._play(seed, steps)
        await self._settle()

    async def _take(self, step: Step, rng: random.Random) -> None:
        if step.kind == plan.HANDOVER:
            await asyncio.gather(super()._take(step, rng), self._user.crowd())
            await self._user.remove_crowd()
        elif step.target:
            await super()._take(step, rng)
        elif probe := getattr(self._probes, step.kind.replace("-", "_"), None):
            await probe(step.number, rng)
        else:
            await self._user.act(step, rng)

    async def _settle(self) -> None:
        deadline_s, stable_s = time.monotonic() + _SETTLE_S, 0
        while stable_s <= _STABLE_S:
            await self._user.uncordon()
            await self._user.release_claims()
            await self._user.remove_crowd()
            left = list(convergence.unfinished(self.history, self.cluster.runtimes))
            if left and stable_s == 0:
                self.journal.trace(f"waits, since {left[0]}")
            stable_s = 0 if left else stable_s + 1
            if left and time.monotonic() > deadline_s:
                self.journal.violate("the cluster converges", "; ".join(left[:3]))
            await asyncio.sleep(1)
