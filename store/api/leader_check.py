"""End a stream that has asked for a leader (etcd's `hasleader`) once its member has been without one for a while.

Its client then tries another member, instead of waiting on one that is cut off.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from component_base.program.ticks import until_tick
from store.api.errors import NoLeader
from store.api.service import StoreService

LEADER_CHECK_S = 1.0  # at every other heartbeat of an idle store
LEADERLESS_S = 3.0


@contextmanager
def checking_leader(
    service: StoreService, wake: asyncio.Event, is_wanted: bool
) -> Iterator[Callable[[], None]]:
    """Yield a function that raises NoLeader once the member has been without a leader for too long; `wake` is set
    at that moment. Raises NoLeader at once if there is no leader now. Nothing is checked unless `is_wanted`.
    """
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle | None = None
    leaderless_since: float | None = None
    has_failed = False

    def poll() -> None:
        nonlocal timer, leaderless_since, has_failed
        timer = loop.call_later(until_tick(LEADER_CHECK_S, loop.time()), poll)
        if service.has_leader:
            leaderless_since = None
        elif leaderless_since is None:
            leaderless_since = loop.time()
        elif loop.time() - leaderless_since > LEADERLESS_S - LEADER_CHECK_S / 2:  # checks are not exact
            has_failed = True
            wake.set()

    def check() -> None:
        if has_failed:
            raise NoLeader

    if is_wanted:
        service.require_leader()
        poll()
    try:
        yield check
    finally:
        if timer is not None:
            timer.cancel()
