"""Keeps the supervisor from starting a store that has lost its data.

A member whose directory is gone comes back as a new one by itself (`balsa store --rejoin`), as long as a majority
has its data: together they know everything that was ever acknowledged. Otherwise nobody does, and members that
began again would be another cluster, an empty one. Then none of those is started, and nothing is changed.
"""

import itertools
import os
import shlex
import shutil
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from balsa_base.program import durability, manual, paths
from balsa_base.program.suggestion import Advice, Balsa
from balsa_launcher.cluster_spec import ClusterSpec
from balsa_launcher.home import Home

_SPARE = "spare"  # a file in a member's directory
_REMOVED = "member/removed"  # another one: its data no longer counts for the majority
_DIVERGED = "member/diverged"  # The member writes this file if it may hold the only good copy.
RESET = Advice(t"`{Balsa('up --cluster-reset')}` makes a new store from the newest data that is left")


def objection(
    home: Home, spec: ClusterSpec, name: str, removed: Collection[str], running: Collection[str]
) -> str | None:
    """Say why the supervisor does not start a member, with the remedy. Return None if it or `balsa up` does."""
    if name not in removed:
        return loss(home, spec, removed, running)
    if spec.role.is_server:
        return (
            f"it joins again if you type `{Balsa('down')}`, move {home.stores / name} away and type "
            f"`{Balsa('up')}`"
        )
    return None


def loss(
    home: Home, spec: ClusterSpec, removed: Collection[str] = (), running: Collection[str] = ()
) -> str | None:
    """Return an error message with the remedy if so many store members have lost their data that no majority
    has them, or else None. Members that are `running` may still have their data in memory."""
    # Without `good_spec`, the cluster has never been up.
    if spec.etcd_servers or not paths.exists(home.good_spec):
        return None
    if spec.other_servers():  # other machines have most members; ours rejoins only if they have a leader
        return None
    if os.path.isdir(reset_directory(home)):  # noqa: PTH112 - false, too, where the directory is closed
        return f"the reset of the store has not finished; `{Balsa('up --cluster-reset')}` finishes it"
    names = [name for name in spec.store_names() if name not in (*spec.joining, *removed)]
    names = [name for name in names if not os.path.lexists(home.stores / name / _REMOVED)]
    lost = [name for name in names if not has_data(home.stores / name)]
    if not lost or len(lost) <= (len(names) - 1) // 2:
        return None
    has_copy = any(
        has_data(home.stores / name) or paths.exists(rescued(home, name)) for name in spec.store_names()
    )
    if not (has_copy or running):
        root = str(home.root)
        left = (
            f"restore a backup with `{Balsa('up --from FILE')}`, or set the rest aside, so that "
            f"`{Balsa('up')}` makes a new cluster: mv {shlex.join((root, f'{root}.old'))}"
        )
        if not paths.exists(home.components):
            left += (
                f". If its objects are in an existing etcd, restore {home.components.name}, which names that"
            )
    elif not spec.role.is_server:
        left = f"go on without it: {RESET}"
        if in_memory := [name for name in lost if name in running]:
            left += f". It first saves the data in the memory of {' and '.join(in_memory)}"
    else:
        left = (
            f"save that of the other members with `{Balsa('store snapshot save')}`, as "
            f"{manual.page('guides/store-recovery.md')} describes under 'Recover from quorum loss'"
        )
    needed = f"the data of most of its {len(names)} members" if len(names) > 1 else "that of its only member"
    return (
        f"the data of {' and '.join(lost)} is missing from {shlex.quote(str(home.stores))}, and "
        f"the store needs {needed}. Nothing was changed. "
        f"Restore the missing data, or {left}"
    )


def reset_directory(home: Home) -> Path:
    """Return the directory with the new members that a reset of the store has yet to put in place."""
    return home.stores / "store-reset"


def rescued(home: Home, name: str) -> Path:
    """Return the file that gets the data of a member that is stopped while it runs without its files."""
    return home.stores / f"{name}.rescued"


def set_aside(path: Path, reason: str) -> Path | None:
    """Rename a member's data to an unused NAME.REASON-N, and return that, or None without data. Raises OSError."""
    with suppress(OSError):
        path.rmdir()
    if not paths.exists(path):
        return None
    places = (path.with_name(f"{path.name}.{reason}-{number}") for number in itertools.count(1))
    kept = path.rename(next(place for place in places if not paths.exists(place)))
    durability.sync_directory(path.parent)
    return kept


def mark_as_removed(directory: Path) -> None:
    """Note in a member's directory that the store has removed it, so that a stopped cluster knows that too."""
    with suppress(OSError):  # its files may be gone
        (directory / _REMOVED).touch(0o600)


def mark_as_spare(directory: Path) -> None:
    """Write a marker into a store member's directory that says that it has no data that the cluster lacks,
    and so may be deleted. A member that has diverged from the others gets none. Raises OSError."""
    if paths.is_dir(directory) and not paths.exists(directory / _DIVERGED):
        (directory / _SPARE).touch()


def unmark(directory: Path) -> None:
    """Durably remove the marker that says that a store member's directory may be deleted. Raises OSError."""
    (directory / _SPARE).unlink(missing_ok=True)
    durability.sync_directory(directory)


def clear(directory: Path) -> Path | None:
    """Remove the directory of a store member that does not run. If it has data that are not marked as safe to
    delete, rename it to NAME.former-N instead, and return that path. Raises OSError."""
    if not paths.exists(directory):
        return None
    if paths.exists(directory / _SPARE) or not has_data(directory):
        shutil.rmtree(directory / "member", ignore_errors=True)  # the data must go before the mark does
        shutil.rmtree(directory)
        return None
    return set_aside(directory, "former")


def has_data(directory: Path) -> bool:
    """Report whether a member has a WAL or a snapshot, or may have: its directory cannot be read. A member that was
    restored from a snapshot has no log yet."""
    try:
        logs, snapshots = (_entry_names(directory / "member" / folder) for folder in ("wal", "snap"))
    except OSError:
        return True
    return bool(logs) or any(snapshot.endswith(".snap") for snapshot in snapshots)


def is_newly_restored(directory: Path) -> bool:
    """Tell whether a restore has written a member's directory, and the member has yet to open it."""
    return os.path.lexists(directory / "member/origin") and not os.path.lexists(
        directory / "member/spare/metadata"
    )


def cluster_id(directory: Path) -> int:
    """Return the ID of the cluster to which a member's files belong, or 0 if they do not tell."""
    from balsa_store.raft.storage import ownership  # This import is slow, and rarely needed.

    return ownership.cluster_id(directory / "member")


def _entry_names(folder: Path) -> list[str]:
    try:
        return [path.name for path in folder.iterdir()]
    except FileNotFoundError:
        return []
