"""Rebuilds a stopped member's state from its directory: the newest snapshot, and every log entry after it.

Entries that were not known to be committed are applied too. So an acknowledged write is never left out, and one
whose outcome no client learned may be included (as after any failure).
"""

import contextlib
import errno
import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from balsa_base.program import manual, paths
from balsa_base.program.suggestion import Balsa
from balsa_store.backup import etcd_directory
from balsa_store.raft import offline
from balsa_store.raft.errors import Corrupted, Differs, Diverged, EntriesLost, Foreign, Incomplete
from balsa_store.raft.interface import RaftStatus, Role
from balsa_store.raft.membership import Membership
from balsa_store.raft.storage import identity, watermark
from balsa_store.raft.storage.directory import lock_directory
from balsa_store.raft.storage.disk import OsDisk
from balsa_store.raft.storage.entry import Kind, after_changes, unpack_commands
from balsa_store.raft.storage.wal import Entry
from balsa_store.state.lease_keeper import LeaseKeeper
from balsa_store.state.machine import StoreMachine

_DIVERGED = "member/diverged"  # empty, so that a full disk has room for it


class Copy(NamedTuple):
    """What a stopped member has."""

    machine: StoreMachine
    status: RaftStatus
    committed_revision: int  # later revisions may be from writes that were never committed
    committed_members: Membership  # the member itself follows no later change
    damage: Corrupted | None  # the state ends there


def read(data_dir: Path, up_to_damage: bool = False) -> Copy:
    """Read a stopped member's data directory. Raises StorageError, Damaged."""
    with _locked(data_dir):
        return _restore(offline.read(OsDisk(), data_dir, up_to_damage))


def load(data_dir: Path, up_to_damage: bool = False) -> tuple[StoreMachine, RaftStatus, Corrupted | None]:
    """Load a stopped member's state, its status, and the damage at which the state ends, if any.

    Raises StorageError, Damaged.
    """
    copy = read(data_dir, up_to_damage)
    return copy.machine, copy.status, copy.damage


def verify(data_dir: Path) -> tuple[StoreMachine, RaftStatus, offline.Tail | None]:
    """Read a stopped member's data directory as a start would. Return the state machine, the member's Raft status,
    and the torn tail of the WAL that a start would cut, if any. Raises StorageError, Damaged.
    """
    with _locked(data_dir):
        identity.read(OsDisk(), data_dir / "member")
        remains = offline.read(OsDisk(), data_dir)
        if remains.damage is not None:
            raise remains.damage
        copy = _restore(remains)
        return copy.machine, copy.status, remains.tail


@contextlib.contextmanager
def _locked(data_dir: Path) -> Iterator[None]:
    if not paths.is_dir(data_dir / "member"):
        raise Corrupted(data_dir, 0, "not the data directory of a member")
    etcd_directory.check(data_dir)
    lock = lock_directory(data_dir)
    try:
        yield
    finally:
        os.close(lock)


def _restore(remains: offline.Remains) -> Copy:
    machine = StoreMachine(LeaseKeeper(lambda: 0.0))
    if remains.snapshot is not None:
        machine.restore(remains.snapshots.chunks(remains.snapshot))
    log = remains.log()
    (_, first, _) = log[0]
    (_, last, last_term) = log[-1]
    commit = min(max(remains.state.commit, first), last)
    _replay(log[1 : commit - first + 1], machine)
    committed_revision = machine.store.revision
    _replay(log[commit - first + 1 :], machine)
    committed_members = after_changes(remains.membership, log, first, commit)
    members = after_changes(committed_members, log, commit, last).sorted()
    term = max(remains.state.term, last_term)
    status = RaftStatus(
        *(remains.cluster_id, remains.member_id, remains.name, Role.FOLLOWER, term, 0),
        *(last, last, last, remains.snapshot_index, 0, members),
        applied_term=last_term,
    )
    return Copy(machine, status, committed_revision, committed_members, remains.damage)


def _replay(entries: Iterable[Entry], machine: StoreMachine) -> None:
    for data, index, _ in entries:
        if data[0] == Kind.COMMANDS:
            machine.apply(index, [command for group in unpack_commands(data) for command in group.commands])


def advice(data_dir: Path) -> str:
    """Return the advice for a user whose data directory is damaged."""
    return (
        "Nothing was changed. Put the file back if you have a copy. Otherwise, if the other members have a "
        f"quorum, start this member with --rejoin to replace it, as `{Balsa('up')}` does. Without a quorum, "
        "save each member's data with "
        f"`{Balsa(f'store snapshot save FILE --data-dir {data_dir} --up-to-damage')}`, and restore from the "
        f"newest file. See {manual.page('guides/store-recovery.md')}"
    )


def advice_after(failure: BaseException | None, data_dir: Path) -> str | None:
    """Return recovery advice for the user of a member that stopped with `failure`, or None if its data is not the
    cause.
    """
    match failure:
        case Diverged() | Differs():
            return (
                f"This member may hold the only good copy: do not delete {data_dir}. Stop the other "
                "members, save this member's data with "
                f"`{Balsa(f'store snapshot save FILE --data-dir {data_dir}')}`, and restore the store from "
                f"that file. {manual.page('maintainers/store-damage.md')} describes the steps, and how to "
                "discard this copy instead"
            )
        case EntriesLost(is_garbled=False):
            return (
                "Put the log's file back if you have a copy. To continue without the lost entries, delete "
                f"{watermark.path_of(data_dir / 'member' / 'wal')} and start the member again. See "
                f"{manual.page('guides/store-recovery.md')}"
            )
        case Foreign():
            return (
                f"Nothing was changed. Move {failure.path} out of the directory, put this member's own file "
                "back if you have it, and start the member again; see "
                f"{manual.page('guides/store-recovery.md')}"
            )
        case Corrupted() | EntriesLost() | Incomplete():
            return advice(data_dir)
        case OSError(errno=errno.EACCES | errno.EPERM | errno.EIO | errno.EISDIR | errno.ENOTDIR):
            return (
                f"Its data may be intact: check that this user can read and write everything in {data_dir}, "
                "and start the member again. If the disk has failed, see "
                f"{manual.page('guides/store-recovery.md')}"
            )
    return None


def keep_stopped(data_dir: Path) -> None:
    """Mark a member that may hold the only copy of acknowledged writes, so that it does not start again. Once the
    leader has compacted its log, nothing could be compared, and its snapshot would replace them."""
    with contextlib.suppress(OSError):  # the reason for the stop matters more
        (data_dir / _DIVERGED).touch(0o600)
        OsDisk().sync_dir(data_dir / "member")


def check_not_kept_stopped(data_dir: Path) -> None:
    """Raise Diverged if `keep_stopped` has marked this member. Raises OSError."""
    if paths.exists(mark := data_dir / _DIVERGED):
        raise Diverged(f"the other members lack writes that this one has, as {mark} records")
