"""Keeps the supervisor from starting a store that has lost its data.

A member whose directory is gone comes back as a new one by itself (`balsa store --rejoin`), as long as a majority
has its data: together they know everything that was ever acknowledged. Otherwise nobody does, and members that
began again would be another cluster, an empty one. Then none of those is started, and nothing is changed.
"""

from __future__ import annotations

import shlex
import shutil
from pathlib import Path

from cluster.cluster_spec import ClusterSpec
from cluster.home import Home
from component_base.program import durability

_SPARE = "spare"  # a file in a member's directory


def loss(home: Home, spec: ClusterSpec) -> str:
    """Return an error message with the remedy if so many store members have lost their data that no majority
    has them, or else ""."""
    if spec.etcd_servers or not home.good_spec.exists():  # without `good_spec`, the cluster has never been up
        return ""
    if spec.other_servers():  # other machines have most members; ours rejoins only if they have a leader
        return ""
    names = [name for name in spec.store_names() if name not in spec.joining]
    lost = [name for name in names if not _has_data(home.stores / name)]
    if len(lost) <= (len(names) - 1) // 2:
        return ""
    if len(lost) == len(names):
        root = str(home.root)
        left = f"set the rest aside, so that `balsa up` makes a new cluster: mv {shlex.join((root, f'{root}.old'))}"
        if not home.components.exists():
            left += (
                f". If its objects are in an existing etcd, restore {home.components.name}, which names that"
            )
    else:
        left = (
            "save that of the other members with `balsa store snapshot save`, as docs/guides/store-recovery.md "
            "describes under 'Lost quorum'"
        )
    return (
        f"the data of {' and '.join(lost)} is missing from {shlex.quote(str(home.stores))}, and "
        f"the store needs the data of most of its {len(names)} members. Nothing was changed. "
        f"Restore the missing data, or {left}"
    )


def mark_as_spare(directory: Path) -> None:
    """Write a marker into a store member's directory that says that it has no data that the cluster lacks,
    and so may be deleted. Raises OSError."""
    if directory.is_dir():
        (directory / _SPARE).touch()


def unmark(directory: Path) -> None:
    """Durably remove the marker that says that a store member's directory may be deleted. Raises OSError."""
    (directory / _SPARE).unlink(missing_ok=True)
    durability.sync_directory(directory)


def clear(directory: Path) -> Path | None:
    """Remove the directory of a store member that does not run. If it has data that are not marked as safe to
    delete, rename it to NAME.former instead, replacing an earlier one, and return that path. Raises OSError."""
    if not directory.exists():
        return None
    if (directory / _SPARE).exists() or not _has_data(directory):
        shutil.rmtree(directory / "member", ignore_errors=True)  # the data must go before the mark does
        shutil.rmtree(directory)
        return None
    shutil.rmtree(kept := directory.with_suffix(".former"), ignore_errors=True)
    return directory.rename(kept)


def _has_data(directory: Path) -> bool:
    """Report whether a member has a WAL or a snapshot, or may have: its directory cannot be read. A member that was
    restored from a snapshot has no log yet."""
    try:
        logs, snapshots = (_entry_names(directory / "member" / each) for each in ("wal", "snap"))
    except OSError:
        return True
    return bool(logs) or any(each.endswith(".snap") for each in snapshots)


def _entry_names(folder: Path) -> list[str]:
    try:
        return [each.name for each in folder.iterdir()]
    except FileNotFoundError:
        return []
