"""Records a test cluster's own keys, leases, users and roles, and undoes later changes to them.

Only what differs from the record is written. A lock or a lease that a wider-scoped fixture holds is therefore not
disturbed. Kubernetes' keys and their leases are left to `Cluster.restore`.
"""

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from balsa_cluster.cluster import Cluster
from balsa_cluster.errors import BalsaError
from balsa_cluster.store.blocking import _Loop
from balsa_cluster.store.connection import _client
from balsa_cluster.store.errors import _translated
from balsa_launcher.lifecycle.existing_etcd import own_data, own_keys
from balsa_store import client as library
from balsa_store.cli import snapshot_download
from balsa_store.client.access import Access

if TYPE_CHECKING:
    from balsa_store.auth.messages import Permission
    from balsa_store.client.auth import Auth

_TIMEOUT_S = 60.0  # the test may have killed all members


@dataclass(frozen=True, slots=True)
class _Lease:
    ttl_s: int
    expires_s: float  # on the monotonic clock, unless somebody renews the lease


@dataclass(slots=True)
class _Accounts:
    """The state of authentication. Any change to a user or a role raises `revision`."""

    revision: int = -1
    is_enabled: bool = False
    roles: dict[str, list[Permission]] = field(default_factory=dict)
    users: dict[str, list[str]] = field(default_factory=dict)
    password_hashes: dict[str, bytes] = field(default_factory=dict)


class OwnData:
    """The data that tests keep in a cluster's store. Both methods raise StoreError and BalsaError."""

    def __init__(self, cluster: Cluster, has_kubernetes: bool) -> None:
        self._cluster = cluster
        self._reserved = own_keys.of_cluster() if has_kubernetes else []
        self._keys: dict[bytes, tuple[bytes, int]] = {}  # the value and the lease of each key
        self._leases: dict[int, _Lease] = {}
        self._accounts = _Accounts()
        self._is_recorded = False

    def record(self) -> None:
        """Record the present state, for `restore`."""
        self._is_recorded = False
        self._is_recorded = self._run(self._record)

    def restore(self) -> None:
        """Undo every change since `record`."""
        if self._is_recorded:
            self._run(self._restore)

    def _run(self, work: Callable[[library.StoreClient], Awaitable[None]]) -> bool:
        """Do the work, and return True. Return False for a stopped cluster, and for one on an existing etcd, where
        the other keys belong to other people."""
        variables = self._cluster._balsa.store_variables()
        home = self._cluster._balsa.home
        has_own_store = Path(variables.get("ETCDCTL_CERT", "")).is_relative_to(home)
        if not (has_own_store and (home / "control.sock").exists()):
            return False

        async def connected() -> None:
            with _translated():
                async with _client(Access.from_variables(variables), _TIMEOUT_S) as client:
                    await work(client)

        _Loop().run(connected())
        return True

    async def _record(self, client: library.StoreClient) -> None:
        # Keys are read first, so that the lease of each key is either found afterwards or has ended.
        self._keys = await self._read_keys(client)
        self._leases = {}
        await own_data.for_each_lease(await client.leases(), partial(self._record_lease, client))
        revision = await client.auth.revision()
        is_enabled = await client.auth.is_enabled()
        if (revision, is_enabled) != (self._accounts.revision, self._accounts.is_enabled):
            users = {name: await client.auth.user_roles(name) for name in await client.auth.users()}
            roles = {name: await client.auth.permissions(name) for name in await client.auth.roles()}
            hashes = await self._password_hashes() if users else {}
            self._accounts = _Accounts(revision, is_enabled, roles, users, hashes)

    async def _restore(self, client: library.StoreClient) -> None:
        await self._restore_accounts(client.auth)
        living = set(await client.leases())
        await self._delete_new_keys(client, present := await self._read_keys(client))
        await self._put_changed_keys(client, present, living)
        await own_data.for_each_lease(living - self._leases.keys(), partial(self._revoke_new_lease, client))

    # -- keys and leases --

    async def _record_lease(self, client: library.StoreClient, id: int) -> None:
        left = await client.lease_time_to_live(id, keys=True)
        if not self._has_reserved(left.keys):
            self._leases[id] = _Lease(left.granted_ttl_s, time.monotonic() + left.ttl_s)

    async def _revoke_new_lease(self, client: library.StoreClient, id: int) -> None:
        if not self._has_reserved((await client.lease_time_to_live(id, keys=True)).keys):
            with suppress(library.LeaseNotFound):
                await client.lease_revoke(id)

    def _has_reserved(self, keys: list[bytes]) -> bool:
        return any(own_keys.contains(self._reserved, key) for key in keys)

    async def _read_keys(self, client: library.StoreClient) -> dict[bytes, tuple[bytes, int]]:
        ranges = own_keys.without(own_keys.EVERYTHING, self._reserved)
        return {kv.key: (kv.value, kv.lease) async for kv in own_data.scan(client, ranges)}

    async def _delete_new_keys(
        self, client: library.StoreClient, present: dict[bytes, tuple[bytes, int]]
    ) -> None:
        """Delete each run of neighbouring new keys with one request."""
        boundaries = {*self._keys, *(first for first, _ in self._reserved)}
        for is_kept, run in itertools.groupby(sorted({*present, *boundaries}), boundaries.__contains__):
            if not is_kept:
                keys = list(run)
                await client.delete_range(keys[0], keys[-1] + b"\0")

    async def _put_changed_keys(
        self, client: library.StoreClient, present: dict[bytes, tuple[bytes, int]], living: set[int]
    ) -> None:
        """Write the recorded keys again. A revoked lease is granted again, unless it would have expired by now."""
        for id, lease in self._leases.items():
            if id not in living and time.monotonic() < lease.expires_s:
                await client.lease_grant(lease.ttl_s, id)
        for key, (value, id) in self._keys.items():
            if present.get(key) != (value, id):
                try:
                    await client.put(key, value, id)
                except library.LeaseNotFound:
                    await client.delete_range(key)

    # -- users and roles --

    async def _restore_accounts(self, auth: Auth) -> None:
        wanted = self._accounts
        if not wanted.is_enabled and await auth.is_enabled():
            await auth.disable()
        if await auth.revision() != wanted.revision:
            await self._restore_roles(auth)
            await self._restore_users(auth)
        if wanted.is_enabled and not await auth.is_enabled():
            await auth.enable()
        wanted.revision = await auth.revision()

    async def _restore_roles(self, auth: Auth) -> None:
        wanted = self._accounts.roles
        present = await auth.roles()
        for name in set(present) - wanted.keys():
            if (
                name != "root" or not self._accounts.is_enabled
            ):  # The store protects this role while it is needed.
                await auth.delete_role(name)
        for name, permissions in wanted.items():
            if name not in present:
                await auth.add_role(name)
            granted = await auth.permissions(name)
            for permission in granted:
                if permission not in permissions:
                    await auth.revoke_permission(name, permission)
            for permission in permissions:
                if permission not in granted:
                    await auth.grant_permission(name, permission)

    async def _restore_users(self, auth: Auth) -> None:
        wanted = self._accounts.users
        present = await auth.users()
        for name in set(present) - wanted.keys():
            await auth.delete_user(name)
        hashes = await self._password_hashes() if wanted else {}
        for name, roles in wanted.items():
            password_hash = self._accounts.password_hashes[name]
            if name in hashes and bool(hashes[name]) != bool(password_hash):
                # The test has created the user again, and only creation decides whether a user has a password.
                if name == "root" and await auth.is_enabled():
                    await auth.disable()
                await auth.delete_user(name)
                del hashes[name]
            if name not in hashes:
                await auth.add_user(name, "replaced below" if password_hash else None)
            if password_hash and hashes.get(name) != password_hash:
                await auth.set_password_hash(name, password_hash)
            granted = await auth.user_roles(name)
            for role in set(granted) - set(roles):
                await auth.revoke_role(name, role)
            for role in set(roles) - set(granted):
                await auth.grant_role(name, role)

    async def _password_hashes(self) -> dict[str, bytes]:
        access = Access.from_variables(self._cluster._balsa.store_variables())
        try:
            state = await asyncio.to_thread(
                snapshot_download.accounts, access, _TIMEOUT_S, self._cluster._balsa.home
            )
        except snapshot_download.FAILURES as error:
            raise BalsaError(f"cannot read the store's users: {error}") from error
        return {user.name: user.password_hash for user in state.users}
