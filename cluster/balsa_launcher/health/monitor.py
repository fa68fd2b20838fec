"""Probes the services of a cluster, and keeps the account of their outages (`balsa_launcher.outages`).

A probe does not wait for the one before, which may hang on a paused process. During an outage they come ever less
often, but always so that its end is seen within a twentieth of its length.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from contextlib import asynccontextmanager
from dataclasses import dataclass

from balsa_certs.kubeconfig import KubeConfig
from balsa_control_plane.api.errors import StatusError
from balsa_control_plane.client.client import Client
from balsa_control_plane.client.errors import ClientError
from balsa_launcher import outages
from balsa_launcher.client import ClusterClient
from balsa_launcher.errors import ClusterError
from balsa_launcher.outages import Account, Availability, Span
from balsa_launcher.wording import failure
from balsa_store.client import StoreError

KEY = b"/registry.balsa_probe"  # beside the cluster's own keys, where a user of an etcd may write
_MAX_OUTAGES = 10_000  # of one service; beyond that, the shortest is forgotten
_MAX_INTERVAL_S = 1.0  # during an outage
_RESOLUTION = 0.05  # of an outage's length
_TICK_S = 0.05
_OWN_STALL_S = 0.2


class CannotProbe(ClusterError):
    """The cluster refuses a probe, as by an admission policy. That says nothing about its service."""


@dataclass(frozen=True, slots=True)
class Probe:
    """How a service is tried. `request` raises if it fails."""

    service: str
    request: Callable[[], Awaitable[object]]
    interval_s: float = 0.05  # while all is well
    slack_s: float = 0.05  # a request without an answer is followed by another after this long
    notable_s: float = 0.3  # a shorter silence is latency
    unexplained_s: float = 1.0  # and so is one below this, unless something has just happened to a process
    timeout_s: float = 3.0
    max_pending: int = 48


@asynccontextmanager
async def store_probe(cluster: ClusterClient) -> AsyncIterator[Probe]:
    """Yield a probe that deletes a key which does not exist. That is committed like any write, but makes no
    revision, so no watch sees it."""
    async with cluster.store_access.client() as store:
        yield Probe(outages.STORE, lambda: store.delete_range(KEY))


@asynccontextmanager
async def api_probe(cluster: ClusterClient) -> AsyncIterator[Probe]:
    """Yield a probe that reads a namespace, for which an API server needs the store's majority."""
    async with Client(KubeConfig.load(cluster.home.admin), "balsa-probe") as client:
        yield Probe(outages.API, lambda: client.request("GET", "/api/v1/namespaces/default"), interval_s=0.1)


class Monitor:
    """Probes one service while it is entered. `on_outage` is told of each outage when that has ended."""

    def __init__(
        self,
        probe: Probe,
        clock: Callable[[], float],
        on_outage: Callable[[str, Span], object] = lambda *_: None,
    ) -> None:
        self.seen = Availability(probe.service)
        self._probe = probe
        self._clock = clock
        self._on_outage = on_outage
        self._account = Account(clock(), probe.slack_s)
        self._pending: set[asyncio.Task[None]] = set()
        self._is_owed = False  # a request was made after the last success
        self._is_hurried = False
        self._hurried_s = -math.inf
        self._awake_s = clock()

    async def __aenter__(self) -> Monitor:
        self._task = asyncio.create_task(self._run())
        self._task.add_done_callback(self._note_crash)
        return self

    def _note_crash(self, task: asyncio.Task[None]) -> None:
        """Stop counting an outage, since the silence after a crash says nothing about the service."""
        if not task.cancelled() and task.exception():
            self.seen.refusal = "the probe has crashed"

    async def __aexit__(self, *_: object) -> None:
        if outage := self.lasting():
            self.seen.outages.append(outage)
            self.seen.is_out = True
        self._task.cancel()
        await asyncio.wait([self._task])
        if not self._task.cancelled() and (error := self._task.exception()):
            raise ClusterError(f"the probe of {self.seen.service} has crashed: {error!r}") from error

    @property
    def served_s(self) -> float:
        """Return until when the service is known to have had no outage that still lasts."""
        return self._account.served_s

    def lasting(self) -> Span | None:
        """Return the outage that has not ended yet, if there is one."""
        span = self._account.lasting(self._clock())
        is_outage = self._is_owed and self._is_notable(span)
        return span if is_outage and not self.seen.refusal else None

    def outages(self) -> list[Span]:
        """List the outages so far, also the one that still lasts."""
        return [*self.seen.outages, *filter(None, [self.lasting()])]

    def hurry(self) -> None:
        """Send the next probe at once, because something has happened to a process."""
        self._is_hurried, self._hurried_s = True, self._clock()

    def _is_notable(self, span: Span) -> bool:
        is_explained = self._hurried_s >= span.from_s - self._probe.notable_s
        return span.length_s >= (self._probe.notable_s if is_explained else self._probe.unexplained_s)

    async def _run(self) -> None:
        async with asyncio.TaskGroup() as group:
            while not self.seen.refusal:
                if not self._is_owed:
                    self._account.restart(self._clock())
                if len(self._pending) < self._probe.max_pending:
                    self._is_owed = True
                    self._is_hurried = False
                    self._pending.add(task := group.create_task(self._try()))
                    task.add_done_callback(self._pending.discard)
                await self._until_due(self._clock())

    async def _until_due(self, sent_s: float) -> None:
        tick_s = min(self._probe.interval_s, _TICK_S)
        while True:
            await asyncio.sleep(tick_s)
            self._discount_own_stall()
            if self._is_hurried or self._clock() + tick_s / 2 >= sent_s + self._interval_s():
                return

    def _discount_own_stall(self) -> None:
        """Begin no outage with a time in which this process did not run, since the service may have."""
        before_s = self._awake_s
        self._awake_s = self._clock()
        was_out = self._account.lasting(before_s).length_s >= self._probe.notable_s
        if self._awake_s - before_s > _OWN_STALL_S and not was_out:
            self._account.restart(self._awake_s)

    def _interval_s(self) -> float:
        if not self._is_owed:
            return self._probe.interval_s
        silent_s = self._account.lasting(self._clock()).length_s
        return min(max(self._probe.slack_s, silent_s * _RESOLUTION), _MAX_INTERVAL_S)

    async def _try(self) -> None:
        sent_s = self._clock()
        try:
            async with asyncio.timeout(self._probe.timeout_s):
                await self._probe.request()
        except CannotProbe as error:
            self.seen.refusal = str(error)
        except (StoreError, ClientError, StatusError, OSError) as error:
            self.seen.failed += 1
            self.seen.last_error = "no answer" if isinstance(error, TimeoutError) else failure(error)
        else:
            self.seen.succeeded += 1
            self._discount_own_stall()
            self._note(self._account.succeed(sent_s, self._clock()))

    def _note(self, ended: Span | None) -> None:
        if not self._is_owed:  # a straggler, after a later request has succeeded
            return
        self._is_owed = ended is None
        self._is_hurried |= self._is_owed
        if ended and self._is_notable(ended):
            kept = self.seen.outages
            if len(kept) >= _MAX_OUTAGES:
                kept.remove(min(kept, key=lambda span: span.length_s))
            kept.append(ended)
            self._on_outage(self.seen.service, ended)


async def warm_up(monitors: Collection[Monitor], timeout_s: float) -> None:
    """Wait for each monitor's first answer, so that no fault is charged with the opening of connections."""
    for _ in range(round(timeout_s / _TICK_S)):
        if not all(monitor.seen.succeeded or monitor.seen.refusal for monitor in monitors):
            await asyncio.sleep(_TICK_S)
