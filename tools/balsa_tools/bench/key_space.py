"""Manages the keys and leases that hold all data of a run's store workloads, and finds out how much free space a
store has."""

from __future__ import annotations

import copy
import itertools
import re
import secrets
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace

from balsa_base.encodings.protobuf import fields
from balsa_store.client.types import prefix_end
from balsa_tools.bench import chores, etcd
from balsa_tools.bench.connection import Failed, Server
from balsa_tools.bench.grpc import GrpcClient
from balsa_tools.bench.http1 import HttpClient
from balsa_tools.chaos import owner

ROOT = b"/balsa-bench/"
MAX_ABANDONED = 100  # at most this many key spaces are found at a time
FILL_KEYS, FILL_BYTES = 100, 512 * 1024  # in one transaction; etcd takes 128 operations and 1.5 MiB
DEFAULT_QUOTA_BYTES = 2 * 1024**3
ROOM_TIMEOUT_S = 2.0
_LEASE_IDS = 2**32  # A measurement takes the IDs of its leases from a range of this size.
_QUOTA = re.compile(rb"^etcd_server_quota_backend_bytes ([0-9.e+]+)$", re.MULTILINE)


async def ask(client: GrpcClient, method: str, message: bytes) -> bytes:
    """Make a gRPC call for a benchmark's set-up or clean-up, which is not measured, retrying transient
    failures, and return its answer. Raises Failed."""
    return await chores.retried(client, lambda: client.call(method, message))


async def abandoned(server: Server, timeout_s: float) -> list[KeySpace]:
    """Find the key prefixes that killed benchmark runs have left in the store. It does not retry, so success also
    proves that the store has a leader.
    """
    found, start = [], ROOT
    with GrpcClient(server, timeout_s=timeout_s) as client:
        for _ in range(MAX_ABANDONED):
            key = etcd.read_bytes(
                await client.call(etcd.RANGE, etcd.range_(start, prefix_end(ROOT), 1)), 2, 1
            )
            if not key:
                break
            run, slash, _rest = key.removeprefix(ROOT).partition(b"/")
            if slash and owner.is_abandoned(run.decode(errors="replace")):
                found.append(KeySpace(server, run.decode()))
            start = prefix_end(ROOT + run + slash) if slash else key + b"\0"
    return found


async def room_bytes(server: Server) -> int | None:
    """Return how many bytes a store can still grow before it reaches its quota, or None if no member reports
    its size."""
    quota_bytes = DEFAULT_QUOTA_BYTES
    with HttpClient(server.for_http(), timeout_s=ROOM_TIMEOUT_S) as web, suppress(Failed):
        if found := _QUOTA.search(await web.request("GET", "/metrics", accept="text/plain", keep=True)):
            quota_bytes = int(float(found[1])) or quota_bytes
    with GrpcClient(server, timeout_s=ROOM_TIMEOUT_S) as client:
        for _ in server.urls:
            with suppress(Failed):
                return max(0, quota_bytes - etcd.read_number(await client.call(etcd.STATUS, b""), 3))
    return None


class KeySpace:
    def __init__(self, server: Server, run: str) -> None:
        self.server = server
        self.prefix = ROOT + run.encode() + b"/"
        self.end = prefix_end(self.prefix)
        self.leases: set[int] = set()  # these leases may have been granted and are not revoked yet
        self.first_lease = secrets.randbits(62) + 1
        self._digits = 8

    def __str__(self) -> str:
        return f"the keys below {self.prefix.decode()}"

    def key(self, number: int) -> bytes:
        return b"%b%0*d" % (self.prefix, self._digits, number)

    def view(self, urls: Iterable[str], key_bytes: int) -> KeySpace:
        """Return this key space as one measurement uses it: through these members, and with keys of this size."""
        view = copy.copy(self)
        view.server = replace(self.server, urls=list(urls))
        view._digits = max(self._digits, key_bytes - len(self.prefix))
        return view

    async def fill(self, count: int, value: bytes) -> None:
        async def write(client: GrpcClient, first: int) -> None:
            keys = map(self.key, range(first, min(first + at_once, count)))
            await ask(client, etcd.TXN, etcd.puts(zip(keys, itertools.repeat(value))))

        at_once = max(1, min(FILL_KEYS, FILL_BYTES // (len(value) + len(self.key(0)))))
        await chores.for_each(GrpcClient, self.server, range(0, count, at_once), write)

    async def find_leases(self) -> None:
        """Ask the store for the leases that a dead process has left. If that fails, they have to expire."""
        with GrpcClient(self.server) as client, suppress(Failed):
            for field, status in fields(await client.call(etcd.LEASES, b"")):
                lease = etcd.read_number(status, 1) if field == 2 and isinstance(status, bytes) else 0
                if 0 <= lease - self.first_lease < _LEASE_IDS:
                    self.leases.add(lease)

    async def remove(self) -> None:
        """Revoke the key space's leases and delete its keys. Raises Failed."""
        await chores.for_each(GrpcClient, self.server, list(self.leases), self._revoke)
        self.first_lease += _LEASE_IDS
        with GrpcClient(self.server) as client:
            await ask(client, etcd.DELETE_RANGE, etcd.range_(self.prefix, self.end))

    empty = remove

    async def _revoke(self, client: GrpcClient, lease: int) -> None:
        try:
            await ask(client, etcd.REVOKE, etcd.lease_id(lease))
        except Failed as error:
            if error.code != etcd.NOT_FOUND:
                raise
        self.leases.discard(lease)
