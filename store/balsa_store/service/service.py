"""The etcd v3 service: typed requests in, typed responses out, whatever the transport they came through.

Writes are proposed to the engine; linearizable reads wait for the read index and are answered from the
local state machine, serializable ones at once. Requests are checked before they are proposed, so that a
malformed one costs no log entry. Every failure is a `RequestError`. Leases are served in `lease_calls`,
membership in `cluster`, and users in `auth`. `quota_guard` enforces the quota.

A range is read in slices, as of the moment of the first (see `paced`).

A write with a `name` is applied once (see `sessions`). If the state machine refuses it, the result is a `Refusal`.

While authentication is on, a request has the permissions of its `caller`, which a transport sets with
`on_behalf_of(user)` or `with_token(token)`; `auth` says when to check them. The service itself has an anonymous
caller; the member's own work uses `as_member()`.
"""

from __future__ import annotations

import asyncio
import copy
import time
import zlib
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from functools import lru_cache, partial
from typing import Any, TypeVar

from balsa_store import data_version
from balsa_store.auth import authorize
from balsa_store.auth.errors import OldRevision, UserEmpty
from balsa_store.auth.messages import As
from balsa_store.errors import (
    BadFeatureForLearner,
    BadRequest,
    Corrupt,
    NeedsVoter,
    NoLeader,
    RequestTooLarge,
    from_raft,
)
from balsa_store.mvcc.errors import Compacted, RequestError
from balsa_store.mvcc.messages import (
    CompactionRequest,
    CompactionResponse,
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from balsa_store.mvcc.query import check_range
from balsa_store.mvcc.slices import Steps
from balsa_store.mvcc.txn import MAX_NESTING, MAX_TXN_OPS, check_delete, check_put, check_txn, is_read_only
from balsa_store.raft.interface import Engine, RaftError, RaftStatus, Role
from balsa_store.service import lease_calls, quota, quota_guard
from balsa_store.service.auth import MAX_ATTEMPTS, MAX_PASSWORD_CHECKS, AuthService, Token
from balsa_store.service.limits import Counters, Limits
from balsa_store.service.membership import ClusterService
from balsa_store.service.messages import (
    AlarmMember,
    AlarmRequest,
    AlarmResponse,
    HashResponse,
    Header,
    LeasesResponse,
    LeaseTimeToLiveResponse,
    StatusResponse,
)
from balsa_store.state import log_commands as c
from balsa_store.state import version_switch
from balsa_store.state.lease_keeper import LeaseKeeper
from balsa_store.state.machine import AlarmResult, LeaseResult, StoreMachine

VERSION = "3.6.0"  # the etcd API that this store presents
CLUSTER_VERSION = "3.6"
STATUS_AGE_S = 0.02
NEVER_COMPACTED = -1  # etcd reports this value
_MIDWAY_POLL_S = 0.01
# A write needs several rounds of the event loop. Without a real pause, it would wait for one step in each round.
_RELEASE_PAUSE_S = 0.002
_CATCH_UP_WITHOUT_USERS_S = 1.0  # This is short, since authentication is very probably off.
_CACHED_CERTIFICATES = 256
_LEARNER = Role.LEARNER  # members of an enumeration are slow to look up

_T = TypeVar("_T")
_Check = Callable[[], object]  # raises AuthError if the caller lacks a permission


class StoreService:
    def __init__(
        self,
        engine: Engine,
        machine: StoreMachine,
        leases: LeaseKeeper,
        limits: Limits | None = None,
        now: Callable[[], float] = time.monotonic,
    ) -> None:
        self.engine = engine
        self.machine = machine
        self.leases = leases
        self.limits = limits or Limits()
        self.counters = Counters()
        self.client_url: Callable[[str], str] = (
            str  # converts a member's URL to the one that the caller can use
        )
        self.token: Token | None = None
        self._user: str | None = ""
        self.password_checks = asyncio.Semaphore(MAX_PASSWORD_CHECKS)
        self._now = now
        self._slice_turn = asyncio.Lock()  # at most one waiter for each call in flight
        self._raft_status: RaftStatus | None = None
        self._raft_status_at = 0.0
        # The view for a client that is identified by the common name of its certificate.
        self.for_certificate = lru_cache(_CACHED_CERTIFICATES)(self.on_behalf_of)

    def share_with(self, service: StoreService) -> None:
        """Use the counters and the limits on concurrent work of another service of the same member."""
        self.counters, self.password_checks = service.counters, service.password_checks
        self._slice_turn = service._slice_turn

    # -- the caller's identity --

    def on_behalf_of(self, user: str | None) -> StoreService:
        """Return a view of the service that acts in one user's name, or with None as the member itself."""
        view = copy.copy(self)
        view._user, view.token = user, None
        return view

    def with_token(self, token: Token) -> StoreService:
        """Return a view of the service that acts for the token's user, for as long as the token is valid."""
        view = self.on_behalf_of("")
        view.token = token
        return view

    @property
    def caller(self) -> str | None:
        """Return the user's name, "" for an anonymous caller, or None for the member. Raises InvalidToken."""
        if self.token is not None and self.machine.auth.enabled:
            return self.token.keeper.user(self.token.text)
        return self._user

    def as_member(self) -> StoreService:
        return self.on_behalf_of(None)

    @property
    def auth(self) -> AuthService:
        return AuthService(self)

    @property
    def cluster(self) -> ClusterService:
        return ClusterService(self.engine, self.auth.require_admin)

    def _authorize(self, request: authorize.Operation) -> None:
        """Check the caller's permissions. Call this after the read index, so that earlier revocations count."""
        if (caller := self.caller) is not None:
            authorize.check(self.machine.auth, caller, request, self.machine.leases.keys_of)

    def _admit_read(self, request: authorize.Operation) -> None:
        """Raise AuthError if this kind of client may not make the read, whoever its user is (see `guests`)."""

    async def _authorize_read(self, request: authorize.Operation, is_serializable: bool) -> None:
        if is_serializable:
            await self.auth.admit(partial(self._authorize, request))
        else:
            self._authorize(request)

    def authorize_watch(self, key: bytes, range_end: bytes) -> None:
        """Raise AuthError unless the caller may watch this key range, as far as this member knows."""
        if self.machine.auth.enabled:
            self._authorize(RangeRequest(key, range_end))

    def watch_refusal(self, key: bytes, range_end: bytes) -> str:
        """Return why the caller may not watch this key range, or "" if it may.

        The text includes the gRPC code as Go prints it, by which etcd's clients tell cancel reasons apart.
        """
        try:
            self.authorize_watch(key, range_end)
        except RequestError as error:
            name = error.code.name.title().replace("_", "")
            return f"rpc error: code = {name} desc = {error}"
        return ""

    # -- about this member --

    def raft(self) -> RaftStatus:
        """Return the Raft status, cached for up to `STATUS_AGE_S`, since gathering it costs as much as a put."""
        now = self._now()
        if self._raft_status is None or now - self._raft_status_at > STATUS_AGE_S:
            self._raft_status, self._raft_status_at = self.engine.status(), now
        return self._raft_status

    def header(self, revision: int | None = None) -> Header:
        status = self.raft()
        at = self.machine.store.revision if revision is None else revision
        return Header(status.cluster_id, status.member_id, at, status.term)

    @property
    def has_leader(self) -> bool:
        """Tell whether a leader is known. A cached "no" is checked again, or it would prolong the pause after an
        election.
        """
        return self.raft().leader_id != 0 or self.engine.status().leader_id != 0

    def require_leader(self) -> None:
        """Raise NoLeader if none is known. This serves requests that ask not to wait for one (etcd's
        `hasleader`)."""
        if not self.has_leader:
            raise NoLeader

    def require_voter(self) -> None:
        """Raise NeedsVoter if this member is a learner, as etcd does. A cached role alone never refuses."""
        if self.raft().role is _LEARNER and self.engine.status().role is _LEARNER:
            raise NeedsVoter

    # -- keys and values --

    async def range(self, request: RangeRequest, is_lazy: bool = False) -> RangeResponse:
        check_range(request)
        self._admit_read(request)
        self.counters.range += 1
        self._refuse_corrupt()
        if not request.serializable:
            await self.linearize()
        if self.machine.auth.enabled:
            await self._authorize_read(request, request.serializable)
        store, began = self.machine.store, time.perf_counter()
        try:
            if request.range_end:
                response = await self.paced(store.reading(request, is_lazy))
            else:
                response = store.range(request)
        except RequestError:
            self.counters.failed_range_times.observe(time.perf_counter() - began)
            raise
        self.counters.range_times.observe(time.perf_counter() - began)
        return response

    def put(self, request: PutRequest, name: c.Name | None = None) -> Awaitable[PutResponse]:
        check_put(request)
        self.counters.put += 1
        return self.write(request, name)

    def delete_range(
        self, request: DeleteRangeRequest, name: c.Name | None = None
    ) -> Awaitable[DeleteRangeResponse]:
        check_delete(request)
        self.counters.delete += 1
        return self.write(request, name)

    async def txn(self, request: TxnRequest, name: c.Name | None = None) -> TxnResponse:
        has_ranges = check_txn(request, self.limits.txn_ops, MAX_NESTING)
        self.counters.txn += 1
        if is_read_only(request):
            self._admit_read(request)
            self._refuse_corrupt()
            if not _is_serializable(request):
                await self.linearize()
            if self.machine.auth.enabled:
                await self._authorize_read(request, _is_serializable(request))
            if self.machine.is_midway or has_ranges:
                return await self.paced(self.machine.store.reading_txn(request, self.limits.txn_ops))
            return self.machine.store.txn(request, self.limits.txn_ops)
        if self.limits.txn_ops > MAX_TXN_OPS:
            await version_switch.enable(self, data_version.LARGE_TRANSACTIONS)
        response: TxnResponse = await self.write(request, name)
        return response

    async def compact(self, request: CompactionRequest, name: c.Name | None = None) -> CompactionResponse:
        response: CompactionResponse
        try:
            response = await self.propose(request, name, self.auth.require_admin)
        except Compacted:
            if request.revision < 0 or self.machine.store.compact_revision:
                raise
            # etcd accepts 0 before any other revision.
            response = CompactionResponse(self.machine.store.revision)
        if request.physical:
            await self.release()
        return response

    # -- leases and the quota --

    async def lease_grant(self, id: int, ttl_s: int, name: c.Name | None = None) -> LeaseResult:
        return await lease_calls.grant(self, id, ttl_s, name)

    async def lease_revoke(self, id: int, name: c.Name | None = None) -> LeaseResult:
        return await lease_calls.revoke(self, id, name)

    async def lease_keep_alive(self, id: int) -> LeaseResult:
        return await lease_calls.renew(self, id)

    async def renew_together(self, ids: list[int]) -> list[LeaseResult] | None:
        return await lease_calls.renew_together(self, ids)

    async def lease_time_to_live(self, id: int, keys: bool) -> LeaseTimeToLiveResponse:
        return await lease_calls.time_to_live(self, id, keys)

    async def lease_list(self) -> LeasesResponse:
        return await lease_calls.list_all(self)

    async def guard_quota(self) -> None:
        await quota_guard.watch_size(self)

    # -- maintenance --

    def status(self) -> StatusResponse:
        raft = self.engine.status()
        errors = [f"memberID:{member} alarm:{kind} " for member, kind in sorted(self.machine.alarms)]
        if not raft.leader_id:
            errors.append(NoLeader.message)
        return StatusResponse(
            version=VERSION,
            db_size_bytes=self.machine.store.size_bytes,
            leader=raft.leader_id,
            raft_index=raft.commit_index,
            raft_term=raft.term,
            raft_applied_index=raft.applied_index,
            errors=errors,
            is_learner=raft.role is Role.LEARNER,
            quota_bytes=self.limits.quota_bytes,
            downgrade_target=self.machine.downgrade,
        )

    async def alarm(self, request: AlarmRequest) -> AlarmResponse:
        if request.action == "GET":
            await self.linearize()
            self.auth.require_user()
            kinds = [
                (member, kind)
                for member, kind in sorted(self.machine.alarms)
                if request.alarm in ("NONE", kind) and request.member_id in (0, member)
            ]
        else:
            if request.member_id >= 2**64:
                raise BadRequest("etcdserver: the member ID is out of range")
            active = request.action == "ACTIVATE"
            if active and request.alarm == "NONE":  # as in etcd, that raises no alarm
                await self.admit_maintenance()
                return AlarmResponse([])
            command = c.SetAlarm(request.member_id, request.alarm, active)
            result: AlarmResult = await self.propose(command, None, self.auth.require_admin)
            kinds = result.alarms
        return AlarmResponse([AlarmMember(member, kind) for member, kind in kinds])

    async def hash_kv(self, revision: int) -> HashResponse:
        await self.linearize()
        self.auth.require_admin()
        store = self.machine.store
        compacted = store.compact_revision or NEVER_COMPACTED
        return HashResponse(store.hash_at(revision), compacted, revision or store.revision)

    async def hash_state(self) -> HashResponse:
        """Return a hash of the store's history and its revision, for etcd's Hash call.
        As in etcd, it is not 0 for an empty store."""
        keys = await self.hash_kv(0)
        whole = zlib.crc32(keys.hash_revision.to_bytes(8, "big"), keys.hash)
        return HashResponse(whole, keys.compact_revision, keys.hash_revision)

    async def defragment(self) -> None:
        """Free compacted history now instead of in the background. The store has no database file to defragment."""
        await self.admit_maintenance()
        await self.release()

    async def admit_maintenance(self) -> None:
        """Check that the caller is an administrator in the state as it is when this returns. The member catches up
        first if it can: a backup must also be possible without a quorum.
        """
        if self.has_leader:
            with suppress(RequestError, TimeoutError):
                async with asyncio.timeout(None if self.auth.has_root else _CATCH_UP_WITHOUT_USERS_S):
                    await self.linearize()
        await self.between_entries()
        self.auth.require_admin()

    async def release(self) -> None:
        """Free the memory of compacted history in steps, letting other tasks run in between."""
        more, first_revision = True, self.machine.store.revision
        while more:
            more = self.machine.store.release_some(RELEASE_STEP)
            has_writers = self.counters.proposals_pending or self.machine.store.revision > first_revision
            await asyncio.sleep(_RELEASE_PAUSE_S if more and has_writers else 0)

    # -- proposing and reading --

    async def paced(self, work: Steps[_T]) -> _T:
        """Run a generator to its end and return its result, letting other tasks run between its steps. The first
        step runs at once; after that all callers take turns, one step in each iteration of the event loop.
        """
        with closing(work):
            try:
                next(work)
                while True:
                    async with self._slice_turn:
                        await asyncio.sleep(0)
                        next(work)
            except StopIteration as end:
                result: _T = end.value
                return result

    async def between_entries(self) -> None:
        """Wait until the state machine is not in the middle of applying a log entry. Until then only keys can be
        read.
        """
        while self.machine.is_midway:  # noqa: ASYNC110  # the state machine is pure, and has no event to wait for
            await asyncio.sleep(_MIDWAY_POLL_S)

    def write(self, command: c.Command, name: c.Name | None, check: _Check | None = None) -> Awaitable[Any]:
        """Propose a write, or raise the NOSPACE alarm instead if it would reach the quota, as etcd does."""
        cost_bytes = quota.cost_bytes(command)
        if cost_bytes and self.machine.store.size_bytes + cost_bytes >= self.limits.full_at_bytes:
            return quota_guard.write_near_quota(self, command, name, check)
        return self.propose(command, name, check)

    async def propose(
        self,
        command: c.Command,
        name: c.Name | None = None,
        check: _Check | None = None,
        attempts: int = MAX_ATTEMPTS,
    ) -> Any:
        """Replicate a command in the caller's name, and return its result. Raises RequestError.

        `check` authorizes a command that the state machine does not authorize. The command names the revision of
        the users and roles that it was checked against. If that is outdated, it is checked and proposed again.
        """
        data = c.encode(command)
        if self.machine.auth.enabled:
            await self.auth.admit(check or (lambda: self.caller))
        auth_revision = self.machine.auth.revision
        if (check is not None or self.machine.auth.enabled) and (caller := self.caller) is not None:
            data = c.encode(As(caller, auth_revision, data))
        if len(data) > self.limits.request_bytes:
            raise RequestTooLarge
        if name is not None:
            data = c.encode(c.Named(*name, data))
        self.counters.proposals_pending += 1
        try:
            result = await self.engine.propose(data, self.limits.request_timeout_s)
        except RaftError as error:
            self.counters.proposals_failed += 1
            raise from_raft(error) from error
        finally:
            self.counters.proposals_pending -= 1
        if isinstance(result, RequestError):
            may_retry = attempts > 1 and auth_revision != self.machine.auth.revision
            if may_retry and isinstance(result, OldRevision | UserEmpty):
                return await self.propose(command, name, check, attempts - 1)
            raise result.with_traceback(None)
        return result

    async def linearize(self) -> None:
        try:
            await self.engine.read_index(self.limits.request_timeout_s)
        except RaftError as error:
            self.counters.read_indexes_failed += 1
            if self.engine.status().role is Role.LEARNER:
                raise BadFeatureForLearner from error
            raise from_raft(error) from error

    def _refuse_corrupt(self) -> None:
        if self.machine.alarms and self.machine.has_alarm("CORRUPT"):
            raise Corrupt


RELEASE_STEP = 500  # compacted changes freed before other requests get their turn


def _is_serializable(request: TxnRequest) -> bool:
    return all(_op_is_serializable(op) for op in (*request.success, *request.failure))


def _op_is_serializable(op: RequestOp) -> bool:
    """Tell whether an operation accepts stale data. As in etcd, a nested transaction never does."""
    return op.request_range is not None and op.request_range.serializable
