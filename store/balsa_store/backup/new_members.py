"""Writes the data directories of a new cluster's members, which all begin with one state.

A member would take a directory that is half written for an empty one, and begin an empty store. So everything is
written under a hidden name, synced, and then renamed. After a crash, a directory is either complete or absent, and
the next attempt discards the draft. Existing data is never replaced. All functions raise OSError.
"""

import secrets
import shutil
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path

from balsa_base.program import durability, paths
from balsa_store.raft.membership import Membership
from balsa_store.raft.storage import origin
from balsa_store.raft.storage.disk import OsDisk
from balsa_store.raft.storage.log import RESTORED_INDEX, RESTORED_TERM
from balsa_store.raft.storage.snapshot import SnapshotMeta, SnapshotStore
from balsa_store.state.machine import StoreMachine
from balsa_store.state.machine_snapshot import MachineView


def write_cluster(parent: Path, machine: StoreMachine, peer_urls: Mapping[str, str], token: str) -> None:
    """Write `parent/NAME` for each member. The cluster gets a new ID, even if it has an earlier one's flags."""
    membership = Membership.initial({name: [url] for name, url in peer_urls.items()}, token)
    seed = secrets.token_bytes()
    for name in peer_urls:
        write(parent / name, machine, membership, seed)


def write(data_dir: Path, machine: StoreMachine, membership: Membership, seed: bytes = b"") -> None:
    """Write one member's data directory.

    If an earlier cluster had the same members and token, give all members the same new `seed` for the cluster's ID.
    The leases of `machine` start again as from a backup, since it may lack renewals that were acknowledged.
    """
    machine.leases.forget_ends()
    exists = paths.exists(data_dir)  # Such a directory stays in place, because it may be a mount point.
    with staged(data_dir / "member" if exists else data_dir) as draft:
        member = draft if exists else draft / "member"
        snapshots = SnapshotStore(OsDisk(), member / "snap")
        if seed:
            origin.write(OsDisk(), member, seed)
        meta = SnapshotMeta(RESTORED_INDEX, RESTORED_TERM, membership)
        # A large store switches to columns as soon as it runs, so its first start need not wait for rows.
        view = MachineView(machine, has_columns=machine.store.is_large)
        with closing(view), snapshots.write(meta) as writer:
            writer.write_all(view.chunks())
            writer.finish()
        durability.sync_directory(member)


def is_vacant(data_dir: Path) -> bool:
    """Tell whether the directory is absent or empty, apart from the draft of an interrupted `write`."""
    draft = _draft_of(data_dir / "member")
    return not paths.exists(data_dir) or (paths.is_dir(data_dir) and set(data_dir.iterdir()) <= {draft})


@contextmanager
def staged(target: Path) -> Iterator[Path]:
    """Yield an empty directory that becomes `target` if the block succeeds. The block syncs what it writes."""
    with scratch(target) as draft:
        yield draft
        publish(draft, target)


@contextmanager
def scratch(target: Path) -> Iterator[Path]:
    """Yield an empty directory beside `target`, and delete what is left of it afterwards."""
    draft = _draft_of(target)
    shutil.rmtree(draft, ignore_errors=True)
    _make_directory(target.parent)
    draft.mkdir(mode=0o700)
    try:
        yield draft
    finally:
        shutil.rmtree(draft, ignore_errors=True)


def publish(directory: Path, target: Path) -> None:
    """Durably rename a complete directory to `target`, which must be absent or empty."""
    durability.sync_directory(directory)
    directory.rename(target)
    durability.sync_directory(target.parent)


def _draft_of(target: Path) -> Path:
    return target.with_name(f".{target.name}.part")


def _make_directory(path: Path) -> None:
    """Create the directory and its missing parents, so that they survive a power loss."""
    if not paths.exists(path):
        _make_directory(path.parent)
        path.mkdir(mode=0o700, exist_ok=True)
        durability.sync_directory(path.parent)
