"""Tells a store without a majority from one that fails over or is slow, by how long it has served no call. Pure.

A failover takes an election timeout or two, and a slow store still serves some call now and then. Members that say
that they have no leader are evidence. Mere silence may be an overloaded machine, and is given longer on one.
"""

from __future__ import annotations

import math
from collections.abc import Callable

from component_base.program.overload import stretched
from store.client.errors import NoMajority, StoreError, UnknownWithoutMajority

OUTAGE_S = 8.0
LONGEST_LEADERLESS_S = 11.0  # however busy the machine is
CALL_S = 2.0  # how long a call waits during an outage
_GAP_S = 6.0  # after so long without a waiting call, nothing is known about the store any more
_NO_LEADER = "etcdserver: no leader"


class Outage:
    def __init__(self, stretch: Callable[[float], float] = stretched) -> None:
        self._stretch = stretch
        self._since = self._waited_at = -math.inf
        self._is_leaderless = False

    def served(self) -> None:
        """Note that the store has served a call, which ends any outage."""
        self._waited_at = -math.inf

    def ends_call(self, began: float, now: float, failure: StoreError) -> bool:
        """Note that a call is still unserved, and tell whether to give it up because of an outage. `failure` is how
        its last attempt has ended."""
        if now - self._waited_at > _GAP_S:
            self._since, self._is_leaderless = now, False
        self._waited_at = now
        self._is_leaderless |= failure.message == _NO_LEADER
        unserved_s = now - self._since
        if unserved_s < OUTAGE_S or now - began < CALL_S:
            return False
        is_proven = self._is_leaderless and unserved_s >= LONGEST_LEADERLESS_S
        return is_proven or unserved_s >= self._stretch(OUTAGE_S)

    def error(self, now: float, may_be_applied: bool) -> StoreError:
        """Return the error of a call that is given up because of the outage."""
        text = f"no majority of its members has answered for {now - self._since:.0f} s"
        text += f" ({_NO_LEADER})" if self._is_leaderless else ""
        return UnknownWithoutMajority(text) if may_be_applied else NoMajority(text)
