"""Who waits for the next change of one cache, and when they are woken.

Waking a watcher costs a TLS record and a system call, however many events it gets. So a crowd that has just been
served rests for a multiple of the time that serving it took, and then gets all that has happened meanwhile in one
piece. Writes keep most of the processor that way. A few watchers, and the first change after a quiet time, never
wait.
"""

from __future__ import annotations

import asyncio
import math
from time import thread_time

from store.component.deadlines import Alarm

CROWD = 8  # watchers
REST_FACTOR = 3.0
MAX_REST_S = 0.1


class Waiters:
    def __init__(self) -> None:
        self._until: dict[asyncio.Future[None], float] = {}
        self._alarm = Alarm(self._wake_overdue)
        self._is_resting = False
        self._is_due = False  # something has changed during the rest

    async def wait(self, timeout_s: float) -> None:
        """Until they are woken, or the time is up."""
        loop = asyncio.get_running_loop()
        woken = loop.create_future()
        until = self._until[woken] = loop.time() + timeout_s
        self._alarm.set(until)
        try:
            await woken
        finally:
            self._until.pop(woken, None)

    def wake(self) -> None:
        self._is_due = self._is_resting
        if self._is_resting or not self._until:
            return
        waiting, self._until = self._until, {}
        for woken in waiting:
            if not woken.done():
                woken.set_result(None)
        if len(waiting) >= CROWD:
            self._is_resting = True
            asyncio.get_running_loop().call_soon(self._rest, thread_time())  # after each has had its turn

    def _rest(self, began_s: float) -> None:
        rest_s = min((thread_time() - began_s) * REST_FACTOR, MAX_REST_S)
        asyncio.get_running_loop().call_later(rest_s, self._end_rest)

    def _end_rest(self) -> None:
        self._is_resting = False
        if self._is_due:
            self.wake()

    def _wake_overdue(self, now: float) -> None:
        for woken in [woken for woken, until in self._until.items() if until <= now]:
            del self._until[woken]
            if not woken.done():
                woken.set_result(None)
        self._alarm.set(min(self._until.values(), default=math.inf))
