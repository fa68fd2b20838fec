"""The names of release c7c3ed4 that the package `store` no longer has."""

from __future__ import annotations

import asyncio
import errno
import os
import ssl
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from balsa_compat.adapters import Function, has, took, when
from component_base.program.process import FatalError
from store.api.grpc import responses
from store.api.metrics import Metrics
from store.client.types import MemberInfo
from store.data_version import LEASE_STAMPS
from store.lease.table import LeaseTable
from store.mvcc.slices import Steps
from store.mvcc.sorted_keys import SortedKeys
from store.raft import disk
from store.raft.config import Join, RaftConfig
from store.raft.election import Electorate
from store.raft.interface import Engine, Member
from store.raft.measured import MeasuredDisk
from store.raft.transport import PeerTransport

grpc_connection = took("self server methods peer_name=", short={})
worked = took("self endpoint", asked_at=0.0)
read = took("self now leader_connected", vouched=0)
storage = took(
    "self cluster_id member_id membership log snapshots snapshot snapshot_index applied", identity=None
)


async def ask_cluster(
    today: Function, endpoints: Sequence[str], tls: ssl.SSLContext, name: str, peer_urls: Sequence[str]
) -> Join:
    join: Join = await today(endpoints, tls, peer_urls)
    return replace(join, members=find_own(join.members, name, peer_urls))


def joining(pieces: list[bytes]) -> Steps[bytes]:
    """Join pieces into one gRPC message for `framed`."""
    yield
    return b"".join(pieces)


def can_enable_conditions(engine: Engine, table: LeaseTable) -> bool:
    """Tell whether the cluster has yet to switch to data version 4, and every member is known to read it."""
    return not table.has_agreed_stamps and LEASE_STAMPS.is_in(engine.common_version())


def find_own(members: Sequence[MemberInfo | Member], name: str, peer_urls: Sequence[str]) -> list[Member]:
    """List the members, with our name at our URLs. Raises FatalError."""
    own = next((each for each in members if set(each.peer_urls) & set(peer_urls)), None)
    if own is None:
        raise FatalError(f"the cluster has no member with the peer URL {', '.join(peer_urls)}: add it first")
    if own.name not in ("", name):
        raise FatalError(f"the member at {', '.join(peer_urls)} is {own.name!r}, not {name!r}")
    return [
        Member(m.id, name if m is own else m.name, tuple(m.peer_urls), tuple(m.client_urls), m.is_learner)
        for m in members
    ]


async def count_leaders(metrics: Metrics) -> None:
    """Run until cancelled. The engine counts changes of the leader by itself."""
    await asyncio.Event().wait()


def look_at_leader(self: Metrics) -> None:
    """Do nothing: the engine counts changes of the leader by itself."""


@when(has(RaftConfig, 0))
def has_log(today: Function, config: RaftConfig, disk: disk.Disk) -> Any:
    return today(config.data_dir, disk)


def os_file(today: Function, self: disk.OsFile, path: Path, flags: int) -> None:
    self._descriptor = os.open(path, flags | os.O_CREAT | os.O_CLOEXEC, 0o600)
    self._unsynced_bytes = 0


def reserve(self: disk.OsFile, size_bytes: int) -> None:
    if not hasattr(os, "posix_fallocate"):
        return
    try:
        os.posix_fallocate(self._descriptor, 0, size_bytes)
    except OSError as error:
        if error.errno not in (errno.EOPNOTSUPP, errno.EINVAL):
            raise


def append(today: Function, self: disk.Disk, path: Path) -> disk.File:
    """Open a plain file: today's segment files pad what they write."""
    plain = disk.OsFile.__new__(disk.OsFile)
    os_file(today, plain, path, os.O_WRONLY | os.O_APPEND)
    file = disk._FaultyFile(plain, self.faults) if isinstance(self, disk.FaultyDisk) else plain
    return self._measured(file, path) if isinstance(self, MeasuredDisk) else file


def replication(
    today: Function, self: Any, core: Any, compaction: Any, limits: Any, send: Any, awaited: Mapping[int, int]
) -> None:
    """Give it an electorate without voters, so that it holds back nothing for a better one."""
    today(self, core, Electorate(0, frozenset()), compaction, limits, send, awaited)


can_apply = property(lambda self: self.core.applied < self.core.commit)


def remove_run(self: SortedKeys, keys: list[bytes]) -> None:
    for key in keys:
        self.remove(key)


def sent(self: PeerTransport) -> None:
    self._last_frame = None


def event(event: Any, prev_kv: bool) -> bytes:
    """Encode one event as field 11 of a watch's response."""
    return responses.events([event], prev_kv)[0]
