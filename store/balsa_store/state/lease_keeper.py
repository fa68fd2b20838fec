"""Tracks the deadlines of leases on this member, and on the leader proposes to revoke those that have expired.

It observes the state machine. Every member keeps deadlines; only the leader acts on them.

Its commands name the stamp of each lease (see `balsa_store.lease.table`), which members of earlier releases cannot
read. While the cluster may have such a member, the leader proposes their kind of expiry, and no checkpoints.

The leader waits `_GRACE_S` beyond each deadline. So a renewal in the log also covers the renewals of that lease
which follow within this time, and those need no entry of their own (docs/maintainers/adr/store-hot-path.md).
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Iterable
from contextlib import suppress
from itertools import islice

from balsa_base.program import logs
from balsa_base.program.ticks import until_tick
from balsa_store.data_version import LEASE_STAMPS
from balsa_store.lease.clock import CHECKPOINT_INTERVAL_S, LeaseClock
from balsa_store.lease.table import Lease, LeaseTable
from balsa_store.raft.interface import Engine, RaftError
from balsa_store.state import log_commands as c
from balsa_store.state import version_switch
from balsa_store.state.machine import LeaseResult

EXPIRY_INTERVAL_S = 0.5  # As in etcd, a lease expires at most this long after its deadline.
_GRACE_S = EXPIRY_INTERVAL_S / 2
_COVERED_S = 0.8 * _GRACE_S  # The rest of the grace period allows for clocks that run at different rates.
QUIET_INTERVAL_S = 2.0  # while no lease is about to end
# A longer gap between two looks at the leader counts as an outage.
_ABSENT_AFTER_S = QUIET_INTERVAL_S + 1.0
MAX_EXPIRIES_IN_FLIGHT = 16
_LEASES_PER_CHECKPOINT = 10_000  # keeps a command far below the limit of a request
_REPORTED_KEYS = 16
RECONNECT_S = 3.0  # the time for a leader's death to be noticed, and for clients to find the next

log = logs.get("lease")


class LeaseKeeper:
    def __init__(self, now: Callable[[], float], wall_clock: Callable[[], float] = lambda: 0.0) -> None:
        """`now` is a monotonic clock. `wall_clock` also runs while the machine is suspended."""
        self._now = now
        self._wall_clock = wall_clock
        self._clock = LeaseClock()
        self._leading = False
        self._terms_led = 0
        self._led_at = now()  # when there last was a leader, as far as this member knows
        self._is_leaderless = False
        self._covered: set[int] = set()
        self._covered_until = self._covered_until_wall = -math.inf
        self._has_short_lease = asyncio.Event()
        # The leader calls this with a lease that it has revoked, the revision of that, and some of its keys.
        self.on_expired: Callable[[int, int, list[bytes]], None] = lambda id, revision, keys: None

    # -- LeaseObserver --

    def renewed(self, lease: Lease) -> None:
        self._clock.renewed(lease, self._now())
        if lease.ttl_s < QUIET_INTERVAL_S:
            self._has_short_lease.set()

    def removed(self, id: int) -> None:
        self._clock.removed(id)

    def replaced(self, leases: Iterable[Lease]) -> None:
        self._clock.restart(leases, self._now())

    # -- asked by the service --

    def remaining_s(self, id: int) -> int:
        return math.floor(self._clock.remaining_s(id, self._now()))  # etcd rounds down too

    def covered(self) -> set[int]:
        """Return the leases that this member has renewed so recently that they still have their full TTL.

        Get the set before proposing a renewal, and add the ID once that has succeeded. A new set begins every
        `_COVERED_S`, so a slow renewal is added to a set that is no longer in use.
        """
        now = self._now()
        wall = self._wall_clock()
        if now >= self._covered_until or wall >= self._covered_until_wall:
            self._covered = set()
            self._covered_until = now + _COVERED_S
            self._covered_until_wall = wall + _COVERED_S
        return self._covered

    # -- on the leader --

    def on_leadership(self, table: LeaseTable, leading: bool) -> None:
        self._leading = leading
        if leading:
            self._terms_led += 1
            now = self._now()
            self._clock.note_outage(self._led_at, now)
            self._clock.take_office(table, now, RECONNECT_S)
            self._led_at = now
            self._is_leaderless = False

    def _note_leader(self, has_leader: bool) -> None:
        """Record the outages. One may end well before this member takes office, because another member leads
        first, or because this one still has entries to apply after its election. A member that was paused
        still knows its old leader, but cannot tell whether anybody led meanwhile.
        """
        if has_leader:
            now = self._now()
            if self._is_leaderless or now - self._led_at > _ABSENT_AFTER_S:
                self._clock.note_outage(self._led_at, now)
            self._led_at = now
        self._is_leaderless = not has_leader

    async def run(self, engine: Engine, table: Callable[[], LeaseTable]) -> None:
        """Revoke expired leases and checkpoint the others' remaining time while this member leads, until
        cancelled. `table` is a function because a snapshot replaces the table."""
        checkpoint_at = self._now() + CHECKPOINT_INTERVAL_S
        while True:
            if self._is_due_soon():
                await asyncio.sleep(until_tick(EXPIRY_INTERVAL_S - _GRACE_S, self._now()))
            else:
                await self._wait_while_quiet()
            self._note_leader(engine.status().leader_id != 0)
            if not self._leading:
                continue
            needs_stamps = table() and not table().has_agreed_stamps
            if needs_stamps and (switch := version_switch.command_for(LEASE_STAMPS, engine)):
                await _propose(engine, switch)
            await self._expire(self._for_this_term(engine), table())
            if self._now() >= checkpoint_at:
                checkpoint_at = self._now() + CHECKPOINT_INTERVAL_S
                if table().has_agreed_stamps:
                    await self._checkpoint(self._for_this_term(engine), table())

    async def _wait_while_quiet(self) -> None:
        """Wait for the next tick of `QUIET_INTERVAL_S`, or for a new lease that could expire before it."""
        self._has_short_lease.clear()
        with suppress(TimeoutError):
            async with asyncio.timeout(until_tick(QUIET_INTERVAL_S, self._now())):
                await self._has_short_lease.wait()

    def _is_due_soon(self) -> bool:
        deadline = self._clock.next_deadline()
        return deadline is not None and deadline <= self._now() + QUIET_INTERVAL_S

    def due(self, table: LeaseTable) -> list[c.Command]:
        """Return the commands that expire the leases whose time is up, or none if this member does not lead."""
        if not self._leading:
            return []
        due_by = self._now() - (_GRACE_S if table.has_agreed_stamps else 0)
        expired = [(id, stamp) for id in self._clock.expired(due_by) if (stamp := table.stamp(id))]
        if table.has_agreed_stamps:
            return [c.ExpireIfUnchanged(id, stamp) for id, stamp in expired]
        return [c.LeaseExpire(id, renewals) for id, (_, renewals) in expired]

    async def _expire(self, proposer: _TermProposer, table: LeaseTable) -> None:
        due = self.due(table)
        for start in range(0, len(due), MAX_EXPIRIES_IN_FLIGHT):
            commands = due[start : start + MAX_EXPIRIES_IN_FLIGHT]
            await asyncio.gather(*(self._expire_one(proposer, table, command) for command in commands))

    async def _expire_one(self, proposer: _TermProposer, table: LeaseTable, command: c.Command) -> None:
        assert isinstance(command, c.ExpireIfUnchanged | c.LeaseExpire)
        keys = list(islice(table.keys_of(command.id), _REPORTED_KEYS))
        if isinstance(result := await _propose(proposer, command), LeaseResult):
            self.on_expired(command.id, result.revision, keys)

    async def _checkpoint(self, proposer: _TermProposer, table: LeaseTable) -> None:
        remaining = [
            (id, stamp, remaining_s)
            for id, remaining_s in self._clock.checkpoints(table, self._now())
            if (stamp := table.stamp(id))
        ]
        for start in range(0, len(remaining), _LEASES_PER_CHECKPOINT):
            batch = remaining[start : start + _LEASES_PER_CHECKPOINT]
            await _propose(proposer, c.CheckpointIfUnchanged(batch))

    def _for_this_term(self, engine: Engine) -> _TermProposer:
        terms_led = self._terms_led
        return _TermProposer(engine, lambda: self._leading and self._terms_led == terms_led)


class _TermProposer:
    """Proposes commands that follow from a leader's deadlines, and drops them once that leader's term is over.

    The engine would forward them to the next leader, which has extended the deadlines. A leader that was paused
    may not know of its successor yet, so a quorum is asked before the first command.
    """

    def __init__(self, engine: Engine, is_leading: Callable[[], bool]) -> None:
        self._engine = engine
        self._is_leading = is_leading
        self._is_confirmed = False

    async def propose(self, command: bytes) -> object:
        if self._is_leading() and not self._is_confirmed:
            await self._engine.read_index()
            self._is_confirmed = True
        return await self._engine.propose(command) if self._is_leading() else None


async def _propose(engine: Engine | _TermProposer, command: c.Command) -> object:
    """Propose a command, and return its result. A failure is only logged: it falls due again, on some leader."""
    try:
        return await engine.propose(c.encode(command))
    except RaftError as error:
        log.debug("could not propose", command=type(command).__name__, reason=error)
        return None
