"""What the modules behind `StoreService` share: its limits, its counters, and the methods that they may call."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Protocol, TypeVar

from balsa_base.program.histogram import Histogram, exponential
from balsa_store.mvcc.slices import Steps
from balsa_store.mvcc.txn import MAX_TXN_OPS
from balsa_store.service.auth import AuthService
from balsa_store.state import log_commands as c
from balsa_store.state.lease_keeper import LeaseKeeper
from balsa_store.state.version_switch import Switcher

MAX_REQUEST_BYTES = 3 * 512 * 1024  # 1.5 MiB, etcd's default
QUOTA_BYTES = 2 * 1024**3  # etcd's default
_RANGE_BOUNDS_S = exponential(0.0001, 2, 20)  # etcd's buckets

_T = TypeVar("_T")


@dataclass(slots=True)
class Limits:
    request_bytes: int = MAX_REQUEST_BYTES
    txn_ops: int = MAX_TXN_OPS
    quota_bytes: int = QUOTA_BYTES
    request_timeout_s: float = 7.0  # as in etcd: 5 s and two election timeouts
    min_lease_ttl_s: int = 2

    @property
    def full_at_bytes(self) -> int:
        """Return the size at which writes are refused. A negative quota turns the limit off, as in etcd."""
        return self.quota_bytes if self.quota_bytes >= 0 else 2**63


@dataclass(slots=True)
class Counters:
    """What the service counts for /metrics; plain numbers, since they are on the hot path."""

    put: int = 0
    range: int = 0
    delete: int = 0
    txn: int = 0
    leases_granted: int = 0
    leases_revoked: int = 0
    leases_renewed: int = 0
    read_indexes_failed: int = 0
    proposals_failed: int = 0
    proposals_pending: int = 0
    health_successes: int = 0
    health_failures: int = 0
    range_times: Histogram = field(default_factory=partial(Histogram, _RANGE_BOUNDS_S))
    failed_range_times: Histogram = field(default_factory=partial(Histogram, _RANGE_BOUNDS_S))


class Service(Switcher, Protocol):
    leases: LeaseKeeper
    limits: Limits
    counters: Counters

    @property
    def caller(self) -> str | None: ...

    @property
    def auth(self) -> AuthService: ...

    def require_leader(self) -> None: ...

    def write(
        self, command: c.Command, name: c.Name | None, check: Callable[[], object] | None = None
    ) -> Awaitable[Any]: ...

    async def linearize(self) -> None: ...

    async def between_entries(self) -> None: ...

    async def release(self) -> None: ...

    async def paced(self, work: Steps[_T]) -> _T: ...
