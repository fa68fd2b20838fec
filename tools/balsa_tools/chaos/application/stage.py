"""The temporary store, the user's program, and the command that exercises it. Everything raises ClusterError."""

from __future__ import annotations

import asyncio
import os
import random
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from itertools import takewhile

from balsa_launcher import control
from balsa_launcher.client import ClusterClient
from balsa_launcher.errors import ClusterError
from balsa_store.client import StoreClient, StoreError, record_reader
from balsa_store.client.request_record import Request
from balsa_tools.chaos.application import trace
from balsa_tools.chaos.application.habits import Window
from balsa_tools.chaos.application.program import Program
from balsa_tools.chaos.application.trace import Change, History
from balsa_tools.chaos.faults import catalog, schedule
from balsa_tools.chaos.faults import plan as plans
from balsa_tools.chaos.faults.catalog.clients import MAX_KEY_BYTES

Exercise = Callable[[], Awaitable[str]]  # It returns how the command has failed, or an empty text.

OBSERVATION_S = 3.0  # This long stands in for one run of the command if there is none.
_POLL_S = 0.05
_QUIET_S, _MOST_SETTLING_S = 0.15, 0.5
_LONGEST_FAULT = "for=10m"  # Each trial heals its fault much sooner.
_KEPT_FROM_START = 5000  # A program's first requests show how it has begun its watches.
_ALL_KEYS = (b"\0", b"\0")


class Stage:
    def __init__(
        self,
        cluster: ClusterClient,
        store: StoreClient,
        command: str,
        exercise: Exercise | None,
        start_s: float,
    ) -> None:
        self.history = History()
        self.requests: list[Request] = []  # those of the program's present run
        self.store = store
        self.has_exercise = exercise is not None
        self.is_one_shot = False  # The program does its work and exits, so each of its runs is the exercise.
        self.has_just_passed = False  # the latest run of the command
        self._cluster = cluster
        self._cursor = record_reader.Cursor()
        self._command = command
        self._exercise = exercise
        self._start_s = start_s
        self._program: Program | None = None
        self._is_released = False
        self._reading = asyncio.Lock()

    @property
    def program(self) -> Program:
        assert self._program is not None
        return self._program

    # ---- what has happened

    async def follow_history(self) -> None:
        async for response in self.store.watch(*_ALL_KEYS, start_revision=1):
            for event in response.events:
                value = event.kv.value if event.type == "PUT" else None
                self.history.add(Change(event.kv.mod_revision, event.kv.key, value, event.kv.lease))
            if self.history.size_bytes > trace.MAX_HISTORY_BYTES:
                raise ClusterError("the program has written more than this test can keep; use a lighter load")

    async def follow_record(self) -> None:
        """Read the record often enough that it drops nothing."""
        while True:
            await self.refresh()
            await asyncio.sleep(2 * _POLL_S)

    async def refresh(self) -> None:
        """Bring the requests up to date, and the history at least as far."""
        async with self._reading:
            reading = await record_reader.read(self.store, self._cursor)
            self._cursor = reading.cursor
            for failure in reading.failures.values():
                raise ClusterError(f"The store's record of requests cannot be read: {failure}.")
            if reading.has_dropped:  # A missing request could make a correct program look wrong.
                raise ClusterError(
                    "The store's record has dropped requests. Test the program under a lighter load."
                )
            revision = (await self.store.range(_ALL_KEYS[0])).revision
            while self.history.revision < revision:  # noqa: ASYNC110 - the watch is a moment behind
                await asyncio.sleep(_POLL_S / 10)
            if self._program is not None:
                self.requests += [
                    request for request in reading.requests if request.client.session == self._program.session
                ]

    async def until(self, is_done: Callable[[], object], timeout_s: float) -> bool:
        """Wait for something to be seen, and tell whether it was."""
        deadline_s = time.monotonic() + timeout_s
        while True:
            await self.refresh()
            if is_done():
                return True
            if time.monotonic() >= deadline_s:
                return False
            await asyncio.sleep(_POLL_S)

    def forget_details(self) -> None:
        """Bound the memory between two trials, and keep what tells of the program's watches and leases."""
        self.requests[_KEPT_FROM_START:] = [
            request
            for request in self.requests[_KEPT_FROM_START:]
            if request.watch or request.lease or any(operation.lease for operation in request.operations)
        ]

    # ---- the program

    async def prepare(self) -> None:
        """Replace the program by one that has a session, but does not run yet. Its earlier leases stay."""
        self.kill()
        await self.refresh()
        self._program = Program(self._command, os.environ, self._cluster.home.root / "application.log")
        self._is_released = False
        self.requests = []

    def release(self) -> None:
        if not self._is_released:
            self._is_released = True
            self.program.release()

    def kill(self) -> None:
        if self._program is not None:
            self._program.kill()

    async def revoke_leases(self) -> None:
        """End the leases of a program that was killed, so that the next one need not wait for their expiry."""
        for lease in await self.store.leases():
            with suppress(StoreError):  # It has just expired.
                await self.store.lease_revoke(lease)

    async def restart(self, *, with_empty_store: bool = False, timeout_s: float | None = None) -> Window:
        """Start the program again, and return the first run of the command that passes, or else the last one."""
        await self.prepare()
        await self.revoke_leases()
        if with_empty_store:
            await self.store.delete_range(*_ALL_KEYS)
        self.release()
        if not self.has_exercise:
            await self.until(lambda: self.requests or self.program.status is not None, self._start_s)
            return await self.drive()
        # Most programs talk to the store as they start. The others get their first request from the command.
        await self.until(lambda: self.requests or self.program.status is not None, 1.0)
        return await self.drive_until_passed(timeout_s or self._start_s)

    async def drive_until_passed(self, timeout_s: float) -> Window:
        deadline_s = time.monotonic() + timeout_s
        while (window := await self.drive()).failure and self.program.status is None:
            if time.monotonic() >= deadline_s:
                break
            await asyncio.sleep(4 * _POLL_S)
        return window

    async def drive(self) -> Window:
        """Exercise the program once, and return its requests of that time."""
        await self.refresh()
        first = len(self.requests)
        began_s = time.monotonic()
        self.release()
        failure = None
        if self._exercise is not None:
            failure = await self._exercise() or None
        else:
            limit_s = self._start_s if self.is_one_shot else OBSERVATION_S
            await self.until(lambda: self.program.status is not None, limit_s)
            if self.is_one_shot and self.program.status != 0:
                failure = f"exit status {self.program.status}" if self.program.status else "it did not end"
        self.has_just_passed = failure is None
        await self._settle()
        return Window(self.requests[first:], time.monotonic() - began_s, failure)

    async def idle(self, seconds: float) -> Window:
        first = len(self.requests)
        await asyncio.sleep(seconds)
        await self.refresh()
        return Window(self.requests[first:], seconds)

    async def _settle(self) -> None:
        """Wait for the writes that the program makes just after it has answered the command."""
        deadline_s = time.monotonic() + _MOST_SETTLING_S
        revision = 0
        while revision != self.history.revision and time.monotonic() < deadline_s:
            revision = self.history.revision
            await asyncio.sleep(_QUIET_S)
            await self.refresh()

    # ---- faults

    @asynccontextmanager
    async def fault(self, kind: str, key: bytes = b"", delay_s: float = 0.0) -> AsyncIterator[None]:
        """Keep a fault of the catalogue in force for the program, but not for the command, while the block runs."""
        options = [f"key={prefix}"] if (prefix := _printable_prefix(key)) else []
        entry = plans.entry([kind, str(self.program.session), *options, _LONGEST_FAULT])
        strike = schedule.drawn(entry, [], random.Random(0))
        strike = replace(strike, fault=replace(strike.fault, delay_s=delay_s))
        lease, _ = await asyncio.to_thread(catalog.land, self._cluster, strike, os.getpid())
        try:
            yield
        finally:
            request: control.Faults = {"op": "heal", "ids": [lease]}
            await asyncio.to_thread(lambda: control.call(self._cluster.home, request))


def _printable_prefix(key: bytes) -> str:
    """Return as much of a key as the option `key=` of a fault accepts. The fault may then strike other keys too."""
    return "".join(takewhile(str.isprintable, key[:MAX_KEY_BYTES].decode(errors="surrogateescape")))
