"""Turns members that `balsa store snapshot restore` wrote into an empty state directory back into a backup.

Such a directory has the store's data, but no settings and no certificates. `balsa up` creates those by starting
from the backup, as with `--from`.
"""

from __future__ import annotations

import contextlib
import io
from pathlib import Path

from cluster.errors import ClusterError
from cluster.home import Home
from cluster.lifecycle.progress import Progress
from cluster.state import set_aside
from cluster.supervisor import store_members

_FOLDER = "restored"


def as_backup(home: Home, progress: Progress) -> Path | None:
    """If the state directory has only restored members, move them to set-aside/, and return a backup of their
    data. Raises ClusterError."""
    if not (members := _restored(home)):
        return None
    from store.api import snapshot_command  # Few starts need this slow import.

    path = home.set_aside / _FOLDER / "backup.db"
    try:
        for each in (home.set_aside, path.parent):
            each.mkdir(mode=0o700, exist_ok=True)
        with contextlib.redirect_stdout(io.StringIO()):
            if snapshot_command.main(["save", str(path), f"--data-dir={members[0]}"]):
                raise ClusterError(
                    f"cannot read {members[0]}; delete {home.stores}, and run `balsa up --from BACKUP`"
                )
        progress.say(f"{home.root} has restored members but no cluster; their data is now in {path}")
        set_aside.keep(home, _FOLDER)
    except OSError as error:
        raise ClusterError(f"cannot move the restored members to {path.parent}: {error.strerror}") from error
    return path


def _restored(home: Home) -> list[Path]:
    """Return the members with data, provided that there is no cluster and none of them has ever run."""
    try:
        if home.spec.exists() or home.pki.exists():
            return []
        members = sorted(filter(store_members.has_data, home.stores.glob("store-*")))
        return [] if any((each / "member" / "wal").exists() for each in members) else members
    except OSError:  # `balsa up` reports a directory that it cannot read.
        return []
