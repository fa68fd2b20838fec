"""Raft consensus: a durable, linearizable replicated log behind the protocols in `interface`.

`RaftNode` is the engine, and `RaftConfig` its configuration. Code that needs only the protocols imports
`balsa_store.raft.interface`.

the engine     engine, turns (the event loop's side), background, member_chores, history_check,
               stretch (longer timeouts under load)
damaged data   repair/, offline (reading a stopped member's directory)
core/          the deterministic member: elections, replication and reads
network/       the connections between members
storage/       the write-ahead log and the snapshots
shared         interface, config, errors, membership, codec
"""

from balsa_store.raft.config import Join, Limits, RaftConfig
from balsa_store.raft.engine import RaftNode
from balsa_store.raft.errors import (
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
from balsa_store.raft.interface import (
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
from balsa_store.raft.membership import cluster_id, member_id
from balsa_store.raft.network.transport import PartitionFaults
from balsa_store.raft.storage.disk import DiskFaults, FaultyDisk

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
