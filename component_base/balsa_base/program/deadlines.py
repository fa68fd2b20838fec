"""Timeouts for waits that nearly always end in time.

`asyncio.timeout` sets and cancels a timer of the event loop each time, which costs as much as a small request. Here
one timer serves all waits: it is left alone when a wait ends, and set again when it rings too early.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import Any

TIMER_RESOLUTION_S = 0.001


class Alarm:
    """Calls `ring` no later than any time it was set to. `ring` finds out what is due, and sets it again."""

    def __init__(self, ring: Callable[[float], None]) -> None:
        self._ring = ring
        self._at = math.inf
        self._timer: asyncio.TimerHandle | None = None

    def set(self, at: float) -> None:
        """Ensure that the callback runs no later than `at`, a time on the running event loop's clock."""
        if at < self._at:
            self.cancel()
            self._at = at
            self._timer = asyncio.get_running_loop().call_at(at + TIMER_RESOLUTION_S, self._on_timer)

    def cancel(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._at = None, math.inf

    def _on_timer(self) -> None:
        self._timer, self._at = None, math.inf
        self._ring(asyncio.get_running_loop().time())


class Deadlines:
    """`with deadlines.within(seconds):` raises TimeoutError as `asyncio.timeout` does. Many tasks of one loop may
    use it at once, each for one wait at a time."""

    def __init__(self) -> None:
        self._due: dict[asyncio.Task[Any], float] = {}
        # The alarm exists only while it is set, since it makes a reference cycle, which the store never collects.
        self._alarm: Alarm | None = None

    def within(self, timeout_s: float) -> Deadlines:
        """Start the current task's deadline, and return the context manager that ends it."""
        task = asyncio.current_task()
        assert task is not None
        due = self._due[task] = task.get_loop().time() + timeout_s
        if self._alarm is None:
            self._alarm = Alarm(self._expire)
        self._alarm.set(due)
        return self

    def shorten(self, timeout_s: float) -> None:
        """Let the waits that are under way end after `timeout_s` at the latest."""
        if self._alarm is not None:
            latest = asyncio.get_running_loop().time() + timeout_s
            self._due = {task: min(due, latest) for task, due in self._due.items()}
            self._alarm.set(latest)

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, _: object) -> None:
        if kind is GeneratorExit:  # the coroutine's event loop has ended
            return
        task = asyncio.current_task()
        assert task is not None
        has_expired = self._due.pop(task, None) is None
        if has_expired and task.uncancel() == 0 and kind is asyncio.CancelledError:
            raise TimeoutError from error

    def _expire(self, now: float) -> None:
        for task in [task for task, due in self._due.items() if due <= now]:
            del self._due[task]
            task.cancel()
        if self._due and self._alarm is not None:
            self._alarm.set(min(self._due.values()))
        else:
            self._alarm = None
