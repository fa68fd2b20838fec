"""The load generator: clients that each send one request at a time, on a connection of their own.

Without a rate, a client sends its next request when the last one is answered (a closed loop). At a fixed rate,
request n is due n / rate seconds after the start and goes to the next free client. Its latency counts from when it
was due, so a server that stalls is charged for the requests that it kept waiting (no coordinated omission).
"""

from __future__ import annotations

import asyncio
import itertools
import math
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from time import monotonic
from typing import Any, Generic, Self, TypeVar

from cluster.bench.connection import Client, Failed
from cluster.bench.tally import Tally

BACKOFF_S = 0.02  # a closed loop pauses after a failure, or it would spin on a refused connection
THROTTLED_S = 1.0  # after 429 Too Many Requests: the least that an API server's Retry-After asks for
STOP_GRACE_S = 1.0  # for the requests that are under way when a run is interrupted

C = TypeVar("C", bound=Client[Any])


class Load(Generic[C]):
    """What the clients of one workload do. Entering prepares it; then it can be measured any number of times."""

    unit = "requests"
    # If true, the load reports its successes to `tally` itself, since they are not the answers to its
    # requests.
    counts_itself = False
    write_bytes = 0  # about how much one request adds to the store's history
    fill_bytes = 0  # about how much the preparation adds to the store's history
    first_s: float | None = None  # the latency of the first request, where that has to fill a cache

    def __init__(self) -> None:
        self.numbers = itertools.count()
        self.tally = Tally(math.inf, 1.0)  # counts nothing; each measurement brings its own

    async def __aenter__(self) -> Self:
        try:
            await self.prepare()
        except BaseException:
            await self.close()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def prepare(self) -> None:
        """Create what the benchmark's requests need, and send one of them, so that a refusal is seen at once.
        Raises Failed."""
        with self.client(0) as client:
            await self.request(client, next(self.numbers), monotonic())

    def client(self, index: int) -> C:
        raise NotImplementedError

    async def request(self, client: C, number: int, began_s: float) -> None:
        """Send one request of the benchmark through `client`. `number` is unique to the request. Raises Failed."""
        raise NotImplementedError

    async def settle(self) -> None:
        """Wait, after a measurement, for the effects of its requests that are still to come, such as watch
        events."""

    async def close(self) -> None:
        """Cancel the load's tasks and close its connections."""


@dataclass(frozen=True, slots=True)
class Pace:
    clients: int
    seconds: float
    warm_up_s: float = 0.0
    rate: float = 0.0  # per second, of all clients together; 0: as fast as they are answered
    max_requests: float = math.inf  # the measurement ends early after this many requests


@dataclass(frozen=True, slots=True)
class Measured:
    """The raw result of a measurement. `cpu_share` is the share of one core that the generator used, and
    `busy_share` adds the time that it waited for a core.
    """

    tally: Tally
    sent: int  # the warm-up's requests included
    unsent: int  # requests that were due at a fixed rate, but found no free client before the end
    cpu_share: float
    busy_share: float


class Generator:
    """One measurement of a load that is prepared. `started` is set once the load's tally is this measurement's, and
    `ended` once nothing more is counted."""

    def __init__(self, load: Load[Any], pace: Pace, stop: asyncio.Event | None = None) -> None:
        self._load, self._pace = load, pace
        self._stop = stop or asyncio.Event()
        self.started, self.ended = asyncio.Event(), asyncio.Event()
        self._start_s = 0.0
        self._tickets = self._sent = 0

    async def run(self) -> Measured:
        with ExitStack() as opened:
            clients = [opened.enter_context(self._load.client(each)) for each in range(self._pace.clients)]
            await self._connect(clients)
            self._start_s = monotonic()
            pace = self._pace
            self._load.tally = Tally(self._start_s + pace.warm_up_s, pace.seconds, pace.rate, pace.warm_up_s)
            self.started.set()
            tasks = [asyncio.create_task(self._send(client)) for client in clients]
            try:
                return await self._measure(asyncio.gather(*tasks))
            finally:
                await cancel(*tasks)

    async def _connect(self, clients: Sequence[Client[Any]]) -> None:
        """Connect the clients in advance, to keep handshakes out of the measurement. A failure is left for the
        requests to count.
        """
        with suppress(Failed):
            for client in clients:
                if not self._stop.is_set():
                    await client.connected()

    async def _measure(self, sending: asyncio.Future[Any]) -> Measured:
        tally, stopped = self._load.tally, asyncio.ensure_future(self._stop.wait())
        finished = asyncio.ensure_future(self._finish(sending))
        try:
            await _first_of(stopped, sending, timeout_s=self._pace.warm_up_s)
            began_s, cpu_s, waited_s = monotonic(), time.process_time(), _run_queue_s()
            await _first_of(stopped, sending, timeout_s=tally.to_s - began_s)
            if stopped.done() or self._tickets >= self._pace.max_requests:
                tally.end(monotonic())
            elapsed_s = max(monotonic() - began_s, 1e-3)
            cpu_s, waited_s = time.process_time() - cpu_s, _run_queue_s() - waited_s
            self.ended.set()
            await _first_of(stopped, finished)
            await _first_of(finished, timeout_s=STOP_GRACE_S)
            if finished.done():
                finished.result()  # a client's crash must be raised, not mistaken for a slow server
        finally:
            await cancel(stopped, finished)
        due = min(math.ceil((tally.to_s - self._start_s) * self._pace.rate), self._pace.max_requests)
        unsent = 0 if self._stop.is_set() else max(0, int(due) - self._sent)
        return Measured(
            tally, self._sent, unsent, cpu_s / elapsed_s, min(1.0, (cpu_s + waited_s) / elapsed_s)
        )

    async def _finish(self, sending: asyncio.Future[Any]) -> None:
        await sending
        await self._load.settle()

    async def _send(self, client: Client[Any]) -> None:
        load, tally, rate = self._load, self._load.tally, self._pace.rate
        while self._tickets < self._pace.max_requests and (began_s := monotonic()) < tally.to_s:
            self._tickets += 1
            if rate:
                due_s = self._start_s + (self._tickets - 1) / rate
                if began_s < due_s < tally.to_s:
                    await asyncio.sleep(due_s - began_s)
                if due_s >= tally.to_s:
                    await asyncio.sleep(tally.to_s - monotonic())
                    return
                began_s = min(due_s, monotonic())  # a timer may be early by half a millisecond
            self._sent += 1
            sent_s = monotonic() if rate else began_s
            try:
                await load.request(client, next(load.numbers), began_s)
            except Failed as error:
                tally.fail(error.kind, monotonic())
                pause_s = THROTTLED_S if error.code == HTTPStatus.TOO_MANY_REQUESTS else BACKOFF_S
                await asyncio.sleep(0 if rate else min(pause_s, tally.to_s - monotonic()))
            else:
                if not load.counts_itself:
                    tally.succeed(began_s, client.answered_s(), sent_s)


async def cancel(*tasks: asyncio.Future[Any]) -> None:
    """Cancel tasks, and wait until they have ended."""
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def _first_of(*futures: asyncio.Future[Any], timeout_s: float | None = None) -> None:
    await asyncio.wait(futures, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)


def _run_queue_s() -> float:
    """Return how long this thread has waited for a core, as far as the kernel counts that."""
    try:
        return int(Path("/proc/thread-self/schedstat").read_text().split()[1]) / 1e9
    except (OSError, IndexError, ValueError):
        return 0.0
