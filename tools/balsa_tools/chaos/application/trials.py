"""The trials: each injects one fault of the catalogue at one habit of the program, and has it judged."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import count

from balsa_store.client import StoreError
from balsa_store.client.request_record import Request
from balsa_tools.chaos.application import leases, reads, retries, trace, watches
from balsa_tools.chaos.application.habits import Habits, Window, shape
from balsa_tools.chaos.application.judgement import bug, doubt, passed, shown
from balsa_tools.chaos.application.stage import OBSERVATION_S, Stage
from balsa_tools.chaos.application.trace import Change, Write
from balsa_tools.chaos.application.watches import Watch
from balsa_tools.chaos.results.verdicts import FAILED, HELD, Omission, Verdict

LOSE_REPLY, STALE_READ, COMPACT_WATCH = "lose-reply", "stale-read", "compact-watch"
DELAY_WATCH, EXPIRE_LEASE, CLIENT_CUT = "delay-watch", "expire-lease", "client-cut"
KINDS = (LOSE_REPLY, STALE_READ, COMPACT_WATCH, DELAY_WATCH, EXPIRE_LEASE, CLIENT_CUT)

MAX_TTL_S = 120  # A longer lease is not waited for.
_MAX_WRITE_AIMS, _MAX_OTHER_AIMS = 6, 3
_ATTEMPTS = 3  # runs of the command in which a fault may find its moment
_CUT_S = 1.0
_REACTION_S = 2.0  # for what a program does at once, such as its next write
_EXPIRY_MARGIN_S = 3.0
_TICKS_OF_SECOND_TERM = 4
_LAG_S = 0.5  # A correct program can wait this long for a member that lags.
_EXITED = passed("it exited, and was started again")


@dataclass(frozen=True, slots=True)
class Trial:
    kind: str
    subject: bytes
    run: Callable[[], Awaitable[Verdict]]

    def __str__(self) -> str:
        return f"{self.kind} {shown(self.subject)}" if self.subject else self.kind


class Trials:
    """`patience_s` is how long the program may take to react to a fault."""

    def __init__(self, stage: Stage, habits: Habits, observed_from_s: float, patience_s: float) -> None:
        self._stage = stage
        self._habits = habits
        self._patience_s = patience_s
        self._roles = leases.roles(stage.requests, stage.history, observed_from_s)
        # A watch that ends with its operation may report an error to its caller. Only lasting ones have to recover.
        lasting = (watch for watch in watches.all_of(stage.requests) if watch.is_open)
        self._watches = {
            _aim_of(watch): watch for watch in lasting if watch.creation.time_s < observed_from_s
        }
        self._listed = [
            watch for watch in self._watches.values() if watches.list_before(watch, stage.requests)
        ]
        self.untried: list[Omission] = []

    def all(self) -> Iterator[Trial]:
        habits = self._habits
        plain = [family for family, writes in habits.families.items() if not writes[0].lease]
        plain.sort(key=lambda family: (not habits.modifies(family), -len(habits.families[family]), family))
        for family in self._first(plain, _MAX_WRITE_AIMS, LOSE_REPLY, "groups of keys"):
            yield Trial(LOSE_REPLY, family, partial(self._lose_reply_twice, habits.prefix(family)))
        if any(read.operation.is_serializable for read in trace.reads(habits.requests)):
            yield Trial(STALE_READ, b"", self._stale_read)
        for watch in self._first(list(self._watches.values()), _MAX_OTHER_AIMS, COMPACT_WATCH, "watches"):
            yield Trial(COMPACT_WATCH, watch.keys.key, partial(self._compact_watch, watch))
        for watch in self._first(self._listed, _MAX_OTHER_AIMS, DELAY_WATCH, "watches"):
            yield Trial(DELAY_WATCH, watch.keys.key, partial(self._delay_watch, watch))
        if self._roles:  # One silence ends them all.
            yield Trial(EXPIRE_LEASE, self._name_of(self._roles[0]), self._expire_roles)
        for family, own in list(leases.claims(habits).items())[:_MAX_OTHER_AIMS]:
            yield Trial(EXPIRE_LEASE, family, partial(self._expire_claim, family, own))
        if not self._stage.is_one_shot:
            yield Trial(CLIENT_CUT, b"", self._cut)

    def _first[Aim](self, aims: list[Aim], most: int, kind: str, what: str) -> list[Aim]:
        if len(aims) > most:
            self.untried.append(
                Omission(f"{kind} at other {what}", f"a run aims at only {most} of {len(aims)}")
            )
        return aims[:most]

    # ---- writes and reads

    async def _lose_reply_twice(self, prefix: bytes) -> Verdict:
        """Counts and times can mislead by chance, so only a bug that shows twice is reported."""
        first = await self._lose_reply(prefix)
        if first.result != FAILED:
            return first
        if (await self._stage.restart(with_empty_store=True)).failure:
            return first
        for _ in range(_ATTEMPTS - 1):
            if (await self._lose_reply(prefix)).result == FAILED:
                return first
        return doubt(f"{first.text}; but that did not happen again", "repeat the run.", first.requests)

    async def _lose_reply(self, prefix: bytes) -> Verdict:
        window = await self._drive_under(LOSE_REPLY, prefix, lambda requests: _struck(requests, LOSE_REPLY))
        lost = [
            write
            for write in trace.writes(_struck(window.requests, LOSE_REPLY))
            if write.key.startswith(prefix)
        ]
        if not lost:
            return doubt(
                "it made no such write while the fault was armed", "let the command cause one in each run."
            )
        if not self._stage.is_one_shot and self._stage.program.status is not None:
            return _EXITED
        if not self._stage.is_one_shot:  # A background task may retry after the command has ended.
            family = self._habits.family(lost[0].key)
            timer_s = self._habits.rhythm_s(family) if self._habits.writes_unasked(family) else None
            until_s = lost[0].request.time_s + _REACTION_S + (timer_s or 0.0)
            window = window.followed_by(await self._stage.idle(max(0.0, until_s - time.time())))
        return retries.judge(lost[0], window, self._habits)

    async def _stale_read(self) -> Verdict:
        window = await self._drive_under(STALE_READ, b"", lambda requests: _struck(requests, STALE_READ))
        if not _struck(window.requests, STALE_READ):
            return doubt(
                "it made no serializable read during the fault", "let the command cause one in each run."
            )
        judgement = reads.judge(window, self._habits)
        is_proven = reads.judge(replace(window, failure=None), self._habits).result == FAILED
        if judgement.result != FAILED or is_proven:
            return judgement
        # A program that polls is correct, but its command fails too if the member never catches up.
        (blamed,) = (request for request in judgement.requests if request.fault == STALE_READ)
        if (await self._drive_under_short_lag(blamed)).failure:
            return judgement
        text = f"{judgement.text}; but it passed when the member caught up after {_LAG_S} s"
        check = "if the program must not wait for a member that lags, read linearizably."
        return doubt(text, check, judgement.requests)

    async def _drive_under_short_lag(self, read: Request) -> Window:
        """Run the command, and let the member catch up soon after it has answered a read like this one."""
        stage = self._stage
        if stage.is_one_shot:
            await stage.prepare()
        else:
            await stage.restart(with_empty_store=True)
        first = len(stage.requests)
        shapes = {shape(operation.key) for operation in read.operations}

        def has_lagged() -> bool:
            old = trace.reads(_struck(stage.requests[first:], STALE_READ))
            return any(
                shape(stale.operation.key) in shapes and reads.hidden(stale, stage.history) for stale in old
            )

        async with asyncio.TaskGroup() as tasks, stage.fault(STALE_READ):
            driving = tasks.create_task(stage.drive())
            await stage.until(lambda: driving.done() or has_lagged(), math.inf)
            await asyncio.wait([driving], timeout=_LAG_S)
        return driving.result()

    async def _drive_under(
        self, kind: str, key: bytes, has_struck: Callable[[list[Request]], object]
    ) -> Window:
        """Return the first run of the command in which a fault has struck, or else the last one."""
        for attempt in range(1, _ATTEMPTS + 1):
            if self._stage.is_one_shot:
                await self._stage.prepare()
            async with self._stage.fault(kind, key):
                window = await self._stage.drive()
                # The request may follow a timer whose period is longer than the command's runs.
                is_last = attempt == _ATTEMPTS and not self._stage.is_one_shot
                deadline_s = time.monotonic() + (OBSERVATION_S if is_last else 0.0)
                while not has_struck(list(window.requests)) and time.monotonic() < deadline_s:
                    window = window.followed_by(await self._stage.idle(_REACTION_S / 10))
            if has_struck(list(window.requests)):
                break
        return window

    # ---- watches

    async def _compact_watch(self, usual: Watch) -> Verdict:
        stage = self._stage
        if not await stage.until(lambda: self._open(usual), _REACTION_S):
            return doubt("the program did not have that watch again", "repeat the run.")
        watch = self._open(usual)[0]
        # If the watched keys change at all, the compaction waits for a change, however late in a run that comes.
        wait_s = self._habits.run_s + self._patience_s if self._habits.changes(watch.keys) else 0.0
        async with stage.fault(COMPACT_WATCH, watch.keys.key, wait_s):
            deadline_s = time.monotonic() + wait_s
            for attempt in count():
                if attempt >= _ATTEMPTS and time.monotonic() > deadline_s + _REACTION_S:
                    break
                await stage.drive()
                if await stage.until(lambda: self._now(watch).end, _REACTION_S / 2):
                    return await self._after_break(watch)
        return doubt(
            "the store did not advance, so nothing could be compacted", "give a command that writes keys."
        )

    async def _after_break(self, watch: Watch) -> Verdict:
        stage = self._stage
        revision = stage.history.revision

        def judgement() -> Verdict:
            if stage.program.status is not None:
                return _EXITED
            return watches.judge_break(self._now(watch), stage.requests, stage.history, revision)

        await stage.until(lambda: judgement().result == HELD, self._patience_s)
        return judgement()

    async def _delay_watch(self, usual: Watch) -> Verdict:
        stage = self._stage
        await stage.prepare()
        await stage.revoke_leases()
        async with stage.fault(DELAY_WATCH, usual.keys.key):
            stage.release()
            await stage.until(
                lambda: any(
                    trace.overlaps(read.operation, usual.keys) for read in trace.reads(stage.requests)
                ),
                self._patience_s,
            )
            for _ in range(_ATTEMPTS):
                await stage.drive()
                if await stage.until(lambda: self._created(usual), _REACTION_S / 4):
                    break
        if not await stage.until(lambda: self._created(usual), _REACTION_S):
            return doubt("the program did not create that watch again", "repeat the run.")

        def judgement() -> Verdict:
            return watches.judge_start(self._created(usual)[0], stage.requests, stage.history)

        # A program that lists the keys periodically closes the gap by itself.
        await stage.until(lambda: judgement().result != FAILED, self._patience_s)
        return judgement()

    def _created(self, usual: Watch) -> list[Watch]:
        return [watch for watch in watches.all_of(self._stage.requests) if _aim_of(watch) == _aim_of(usual)]

    def _open(self, usual: Watch) -> list[Watch]:
        return [watch for watch in self._created(usual) if watch.is_open]

    def _now(self, watch: Watch) -> Watch:
        return next(other for other in self._created(watch) if other.creation is watch.creation)

    # ---- leases

    def _name_of(self, role: Write) -> bytes:
        return shape(role.key) if _has_identifier(role.key) else role.key

    def _held_roles(self) -> list[Write]:
        return leases.roles(self._stage.requests, self._stage.history, time.time())

    async def _expire_roles(self) -> Verdict:
        stage = self._stage
        ttl_s = max(leases.ttl_s(role.lease, stage.requests) for role in self._held_roles() or self._roles)
        if ttl_s > MAX_TTL_S:
            return doubt(f"its lease lasts {ttl_s} s", f"start it with a lease of at most {MAX_TTL_S} s.")
        own = leases.of_the_role(self._habits, await self._observe_without_role())
        await stage.restart()
        shapes = {shape(role.key) for role in self._roles}

        def held() -> list[Write]:
            return [role for role in self._held_roles() if shape(role.key) in shapes]

        if not await stage.until(lambda: {shape(role.key) for role in held()} == shapes, self._patience_s):
            return doubt("the program did not take its key again after a restart", "repeat the run.")
        roles = held()
        ttl_s = max(leases.ttl_s(role.lease, stage.requests) for role in roles)
        async with stage.fault(EXPIRE_LEASE):
            if not await stage.until(lambda: all(map(self._expiry, roles)), ttl_s + _EXPIRY_MARGIN_S):
                return doubt("its lease did not expire", "let no other process renew it.")
        healed_s = time.time()

        def judgement() -> Verdict:
            judgements = [
                leases.judge_role(role, expiry, healed_s, stage.requests, self._habits, own)
                for role in roles
                if (expiry := self._expiry(role))
            ]
            worst = min(
                judgements, key=lambda judgement: (judgement.result != FAILED, judgement.result == HELD)
            )
            return _EXITED if stage.program.status is not None and worst.result != FAILED else worst

        def has_regained() -> bool:
            return stage.program.status is not None or {shape(role.key) for role in held()} == shapes

        while not has_regained() and time.time() < healed_s + self._patience_s:
            await stage.drive()
            if own and judgement().result == FAILED and time.time() > healed_s + OBSERVATION_S:
                break
        if stage.program.status is not None:
            return judgement() if own else _EXITED
        timers_s = leases.timers_s(self._habits, own).values()
        if (so_far := judgement()).result == FAILED or not has_regained() or not timers_s:
            return so_far
        await stage.idle(_REACTION_S / 2)  # A timer may first make up for the ticks that it has missed.
        idle = await stage.idle(
            min(max(_TICKS_OF_SECOND_TERM * max(timers_s), _REACTION_S), self._patience_s)
        )
        return leases.judge_second_term(roles[0], idle, self._habits, own) or so_far

    async def _observe_without_role(self) -> Window:
        """Start the program while its earlier self still holds the role, as a second replica would start."""
        stage = self._stage
        rivals = {role.lease for role in self._held_roles()}
        await stage.prepare()
        stage.release()
        keeping = asyncio.create_task(self._keep_alive(rivals))
        try:
            await stage.until(lambda: stage.requests or stage.program.status is not None, self._patience_s)
            seconds = max(OBSERVATION_S, 1.5 * self._habits.run_s)
            with suppress(TimeoutError):  # The command may be waiting for the holder's work.
                async with asyncio.timeout(seconds):
                    while True:
                        await stage.drive()
            await stage.refresh()
            return Window(list(stage.requests), seconds)
        finally:
            keeping.cancel()

    async def _keep_alive(self, rivals: Collection[int]) -> None:
        while True:
            for lease in rivals:
                with suppress(StoreError):  # It had expired before the first renewal.
                    await self._stage.store.lease_keep_alive(lease)
            await asyncio.sleep(0.3)

    def _expiry(self, put: Write) -> Change | None:
        return self._stage.history.deletion(put.key, put.revision)

    async def _expire_claim(self, family: bytes, own: Collection[bytes]) -> Verdict:
        stage = self._stage
        habits = self._habits
        ttl_s = leases.ttl_s(habits.families[family][-1].lease, [*habits.requests, *stage.requests])
        if ttl_s > MAX_TTL_S:
            return doubt(f"its lease lasts {ttl_s} s", f"start it with a lease of at most {MAX_TTL_S} s.")
        if stage.is_one_shot:
            await stage.prepare()
        first = len(stage.requests)
        prefix = habits.prefix(family)

        def expired() -> list[Write]:
            claims = [
                write for write in trace.writes(_struck(stage.requests[first:], EXPIRE_LEASE)) if write.lease
            ]
            return [claim for claim in claims[:1] if claim.key.startswith(prefix) and self._expiry(claim)]

        async with asyncio.TaskGroup() as tasks, stage.fault(EXPIRE_LEASE, prefix):
            tasks.create_task(stage.drive())
            await stage.until(expired, habits.run_s + max(ttl_s, 1) + _EXPIRY_MARGIN_S)
        await stage.idle(_REACTION_S)
        for claim in expired():
            if expiry := self._expiry(claim):
                return leases.judge_claim(claim, expiry, stage.requests[first:], habits, own)
        return doubt("no claim expired during the fault", "let the command cause one claim in each run.")

    # ---- the connection

    async def _cut(self) -> Verdict:
        stage = self._stage
        broken = [watch for usual in self._watches.values() for watch in self._open(usual)]
        async with asyncio.TaskGroup() as tasks, stage.fault(CLIENT_CUT):
            tasks.create_task(stage.drive())
            await asyncio.sleep(_CUT_S)
        await stage.refresh()
        first = len(stage.requests)
        for watch in broken:
            if self._now(watch).end and (judgement := await self._after_break(watch)).result != HELD:
                return judgement
        window = await stage.drive_until_passed(self._patience_s)
        if stage.program.status is not None:
            return _EXITED
        if window.failure is None:
            if await stage.until(
                lambda: any(not request.fault for request in stage.requests[first:]), self._patience_s
            ):
                return passed("it connected again")
            return doubt("it has made no request since", "give a command that makes it use the store.")
        last_requests = stage.requests[-3:]
        text = f"the command still failed {self._patience_s:.0f} s after the connection was back ({window.failure})"
        if (await stage.restart(timeout_s=self._patience_s)).failure:
            return doubt(
                text, "let the command pass after operations whose outcome is unknown.", last_requests
            )
        fix = "treat a lost connection as temporary: connect again, and repeat or report the operation."
        return bug(f"{text}, and passed after a restart", last_requests, fix)


def _struck(requests: Collection[Request], kind: str) -> list[Request]:
    return [request for request in requests if request.fault == kind]


def _has_identifier(key: bytes) -> bool:
    return any(chr(byte).isdigit() for byte in key)


def _aim_of(watch: Watch) -> tuple[bytes, bytes]:
    """Return what a watch has in common with the same watch of the program's next start."""
    keys = watch.keys
    return (shape(keys.key), b"") if _has_identifier(keys.key) else (keys.key, keys.range_end)
