"""The user's own data in a store: the keys outside Kubernetes (see `own_keys`), their leases, users and roles.

This module reads that data from a running store, and puts it into a new store of Balsa's. `own_data_move` writes
it into an existing etcd.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Mapping, Set
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Any

from balsa_launcher.cluster_spec import ETCD_PREFIX, ClusterSpec
from balsa_launcher.errors import ClusterError
from balsa_launcher.home import Home
from balsa_launcher.lifecycle.existing_etcd import own_keys
from balsa_launcher.store_access import StoreAccess
from balsa_launcher.wording import counted, join_with_and, mib, some
from balsa_store.auth.messages import AuthState
from balsa_store.auth.ranges import Range, key_range, merge
from balsa_store.auth.table import ROOT, AuthTable
from balsa_store.backup import etcd_restore
from balsa_store.cli import snapshot_download
from balsa_store.client import KeyValue, PermissionDenied, StoreClient, pages
from balsa_store.lease.table import Lease, LeaseTable
from balsa_store.mvcc.loader import rebuild
from balsa_store.mvcc.messages import Record
from balsa_store.mvcc.sizes import RECORD_OVERHEAD_BYTES
from balsa_store.state.machine import StoreMachine

TIMEOUT_S = 60.0  # for one request
_PARALLEL_LEASES = 16
_LEASES_PER_CONNECTION = 16  # For fewer leases, another TLS handshake costs more than it saves.
# A lease up to this long starts again with its full TTL, as after a restore, so that its holder can reconnect.
_SHORT_LEASE_S = 300
_QUOTA_MARGIN = 1.5  # etcd does not fill its pages, and Kubernetes needs room too.


@dataclass(slots=True)
class OwnData:
    """The user's data as of `revision`. `left_out` describes what the store has and this lacks."""

    revision: int = 0
    records: list[Record] = field(default_factory=list)
    leases: list[Lease] = field(default_factory=list)
    auth: AuthState = field(default_factory=AuthState)
    left_out: list[str] = field(default_factory=list)

    @property
    def is_empty(self) -> bool:
        return not (self.records or self.auth.users or self.auth.roles)

    def summary(self) -> str:
        """Describe the data, as in "3 own keys, 1 lease and 2 users". Return "" if there is none."""
        parts: dict[str, list[Any]] = {"own key": self.records, "lease": self.leases}
        parts |= {"user": self.auth.users, "role": self.auth.roles}
        counts = [counted(len(items), noun) for noun, items in parts.items() if items]
        return join_with_and(counts) if counts else ""

    def keep(self, ranges: list[Range], reason: str = "") -> None:
        """Drop the keys outside `ranges`, as `drop` does."""
        self.drop(
            {record.key for record in self.records if not own_keys.contains(ranges, record.key)}, reason
        )

    def drop(self, keys: Set[bytes], reason: str = "") -> None:
        """Drop these keys, and the leases without keys. With a `reason`, name the keys in `left_out`."""
        self.records = [record for record in self.records if record.key not in keys]
        used = {record.lease for record in self.records}
        self.leases = [lease for lease in self.leases if lease.id in used]
        if keys and reason:
            self.left_out.append(f"{counted(len(keys), 'own key')} {reason}: {own_keys.named(keys)}")

    def fit_under_quota(self, new: list[Record], quota_bytes: int, used_bytes: int = 0) -> list[Record]:
        """Return the `new` keys if a store has room for them. Otherwise drop them, because a full store refuses the
        writes of all its clients. As in etcd's flag, a quota of 0 is the default, and a negative quota is off."""
        from balsa_store.service.limits import (
            QUOTA_BYTES,  # `balsa save` does without this slow import.
        )

        size_bytes = sum(RECORD_OVERHEAD_BYTES + len(record.key) + len(record.value) for record in new)
        quota_bytes = quota_bytes or QUOTA_BYTES
        if 0 < quota_bytes < used_bytes + size_bytes * _QUOTA_MARGIN:
            reason = f"of {mib(size_bytes)}, which would fill the new store's quota of {mib(quota_bytes)}"
            self.drop({record.key for record in new}, reason)
            return []
        return new

    def fit_beside_kubernetes(self) -> None:
        """Drop the keys that would lie among Kubernetes' objects in Balsa's store, which always uses /registry."""
        free = own_keys.without(own_keys.EVERYTHING, own_keys.of_cluster())
        self.keep(free, f"under {ETCD_PREFIX}, which Kubernetes uses in Balsa's store")


def plain_access(home: Home, spec: ClusterSpec) -> StoreAccess:
    """Return an access to the cluster's store whose client does not rename keys for `--etcd-prefix`."""
    return replace(StoreAccess.of(home, spec), prefix=ETCD_PREFIX)


async def read(home: Home, spec: ClusterSpec, revision: int = 0) -> OwnData:
    """Read the user's data from the cluster's store. The keys are those of `revision`, or else the present ones.
    Raises StoreError, ClusterError."""
    access = plain_access(home, spec)
    async with access.client(TIMEOUT_S) as client:
        data = await _read_keys(client, spec, revision)
        try:
            has_accounts = await client.auth.users() or await client.auth.roles()
        except PermissionDenied:
            if not spec.etcd_servers:
                raise
            data.left_out.append(f"the etcd's users and roles, because {access.user} lacks the role root")
            return data
    if has_accounts:
        data.auth = await asyncio.to_thread(_read_accounts, access, home)
    return data


async def _read_keys(client: StoreClient, spec: ClusterSpec, revision: int) -> OwnData:
    """Read the user's keys and their leases, through a client of `plain_access`. Raises StoreError."""
    probe = f"{spec.etcd_prefix}/".encode()  # Every user of a cluster's store may read this key.
    data = OwnData(revision or (await client.range(probe, count_only=True)).revision)
    ranges = await _own_ranges(client, spec, data.left_out)
    kvs = [kv async for kv in scan(client, ranges, data.revision)]
    data.leases = await _read_leases(client, {kv.lease for kv in kvs} - {0})
    alive = {
        0,
        *(lease.id for lease in data.leases),
    }  # A lease may have expired since, together with its keys.
    data.records = [
        Record(kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease)
        for kv in kvs
        if kv.lease in alive
    ]
    return data


async def count_keys(home: Home, spec: ClusterSpec) -> int:
    """Count the user's own keys in the cluster's store. Raises StoreError, ClusterError."""
    async with plain_access(home, spec).client() as client:
        ranges = await _own_ranges(client, spec, [])
        return sum(
            [(await client.range(start, end or b"\0", count_only=True)).count for start, end in ranges]
        )


async def scan(
    client: StoreClient, ranges: Iterable[Range], revision: int = 0, **options: Any
) -> AsyncIterator[KeyValue]:
    """Yield the keys in `ranges`. The options are those of a range request. Raises StoreError."""
    for start, end in ranges:
        async for page in pages.read(client, start, end or b"\0", revision, **options):
            for kv in page.kvs:
                yield kv


async def permitted(client: StoreClient, user: str, *kinds: str) -> list[Range]:
    """Return the ranges on which an etcd's `user` has a permission of one of these kinds. Raises StoreError."""
    if not user or not await client.auth.is_enabled():
        return own_keys.EVERYTHING
    if ROOT in (roles := await client.auth.user_roles(user)):
        return own_keys.EVERYTHING
    permissions = [permission for role in roles for permission in await client.auth.permissions(role)]
    ranges = (
        key_range(permission.key, permission.range_end)
        for permission in permissions
        if permission.type in kinds
    )
    return merge((start or own_keys.FIRST_KEY, end) for start, end in ranges)


async def other_clusters(client: StoreClient, ranges: Iterable[Range]) -> list[str]:
    """Return the prefixes of the Kubernetes clusters that have keys in `ranges`. Raises StoreError."""
    keys = [kv.key async for kv in scan(client, ranges, keys_only=True)]
    return sorted(own_keys.cluster_prefixes(keys))


async def _own_ranges(client: StoreClient, spec: ClusterSpec, left_out: list[str]) -> list[Range]:
    """Return the ranges in which the user's keys lie, and add to `left_out` what an existing etcd has besides."""
    reserved = own_keys.of_balsa() if spec.is_store_only else own_keys.of_cluster(spec.etcd_prefix)
    ranges = own_keys.without(own_keys.EVERYTHING, reserved)
    if not spec.etcd_servers:
        return ranges
    readable = await permitted(client, spec.etcd_user, "READ", "READWRITE")
    if forbidden := own_keys.without(ranges, readable):
        left_out.append(f"any own keys that the etcd's user {spec.etcd_user} is not allowed to read")
        ranges = own_keys.without(ranges, forbidden)
    if others := await other_clusters(client, ranges):
        left_out.append(f"the keys of the etcd's other clusters: {some(others)}")
    return own_keys.without(ranges, chain.from_iterable(map(own_keys.of_cluster, others)))


async def _read_leases(client: StoreClient, ids: set[int]) -> list[Lease]:
    """Return those of the leases that have not expired."""
    leases: list[Lease] = []

    async def read_one(lease: int) -> None:
        answer = await client.lease_time_to_live(lease)
        if answer.ttl_s >= 0 and answer.granted_ttl_s > 0:
            remaining_s = max(answer.ttl_s, 1) if answer.granted_ttl_s > _SHORT_LEASE_S else 0
            leases.append(Lease(lease, answer.granted_ttl_s, remaining_s=remaining_s))

    await for_each_lease(ids, read_one)
    return sorted(leases, key=lambda lease: lease.id)


async def for_each_lease(ids: Collection[int], work: Callable[[int], Awaitable[None]]) -> None:
    """Run `work` for several leases at a time. The store has no request for many leases, but it confirms its
    leader only once for all requests that wait together."""
    waiting = iter(ids)

    async def work_on_some() -> None:
        for lease in waiting:
            await work(lease)

    count = min(math.ceil(len(ids) / _LEASES_PER_CONNECTION), _PARALLEL_LEASES)
    workers = [asyncio.create_task(work_on_some()) for _ in range(count)]
    try:
        await asyncio.gather(*workers)  # A task group would wrap the StoreError that callers expect.
    finally:
        for worker in workers:
            worker.cancel()


def _read_accounts(access: StoreAccess, home: Home) -> AuthState:
    try:
        return snapshot_download.accounts(access.as_etcdctl(), TIMEOUT_S, home.root)
    except snapshot_download.FAILURES as error:
        raise ClusterError(
            f"cannot take the snapshot that has the store's users and roles: {error}"
        ) from error


def new_store(data: OwnData, objects: Mapping[bytes, bytes], revision: int) -> StoreMachine:
    """Build the state of a new store without history, in which `objects` were written after `revision`.

    The user's keys keep their revisions and versions, so locks keep their order and fencing tokens stay valid.
    """
    machine = etcd_restore.of_values(objects, max(revision, data.revision))
    index = machine.store.index
    latest = machine.store.revision
    written = (entry.plain() for entry in map(index.current, objects) if entry is not None)
    records = sorted([*written, *data.records], key=lambda record: record.key)
    machine.leases = LeaseTable.load(
        Lease(lease.id, lease.ttl_s, 0, lease.remaining_s) for lease in data.leases
    )
    machine.store = rebuild(latest, latest, records, (), machine.leases)
    for record in data.records:
        if record.lease:
            machine.leases.attach(record.lease, record.key)
    machine.auth = AuthTable(data.auth)
    return machine
