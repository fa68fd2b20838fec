"""Raft consensus: a durable, linearizable replicated log behind the protocols in `interface`.

`RaftNode` is the engine, and `RaftConfig` its configuration. Code that needs only the protocols imports
`store.raft.interface`.

the engine     interface, config, errors, engine, turns (the event loop's side), replica (the deterministic core),
               outbox, pace (idle heartbeats)
pysyncobj      adapter, stock, safety (corrections of its defects)
elections      election, prevote, leadership, stretch (longer timeouts under load)
requests       requests, proposals, read_index, replication, applier
membership     membership, pending_changes, discovery, identity, origin, greeting, history_check, member_chores
the log        log, entry, packed_entries; on disk: wal, record, segment_file, watermark
snapshots      snapshot, install, compaction, background
the directory  storage, ownership, disk, power_loss, small_file, offline (reading a stopped member's), repair/
the network    transport, peer_requests, codec, late (injected delay)
observation    view, events, measured
"""

from store.raft.config import Join, Limits, RaftConfig
from store.raft.disk import DiskFaults, FaultyDisk
from store.raft.engine import RaftNode
from store.raft.errors import (
    CannotJoin,
    Corrupted,
    DataDirLocked,
    DiskFailed,
    Diverged,
    EntriesLost,
    Forgotten,
    ProtocolError,
    Removed,
    StorageError,
    WrongMember,
)
from store.raft.interface import (
    Engine,
    Member,
    MembershipError,
    NotLeader,
    OutcomeUnknown,
    ProposalDropped,
    RaftError,
    RaftStatus,
    ReadTimeout,
    Role,
    SnapshotView,
    StateMachine,
    Stopped,
    TooManyRequests,
)
from store.raft.membership import cluster_id, member_id
from store.raft.transport import PartitionFaults

__all__ = [
    "CannotJoin",
    "Corrupted",
    "DataDirLocked",
    "DiskFailed",
    "DiskFaults",
    "Diverged",
    "Engine",
    "EntriesLost",
    "FaultyDisk",
    "Forgotten",
    "Join",
    "Limits",
    "Member",
    "MembershipError",
    "NotLeader",
    "OutcomeUnknown",
    "PartitionFaults",
    "ProposalDropped",
    "ProtocolError",
    "RaftConfig",
    "RaftError",
    "RaftNode",
    "RaftStatus",
    "ReadTimeout",
    "Removed",
    "Role",
    "SnapshotView",
    "StateMachine",
    "Stopped",
    "StorageError",
    "TooManyRequests",
    "WrongMember",
    "cluster_id",
    "member_id",
]
