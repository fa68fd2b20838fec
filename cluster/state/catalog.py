"""All clusters of this user, for `balsa ls` and `balsa down --all`.

Named clusters are the directories of `clusters_directory()`. Each other cluster gets a symbolic link in `.links`
there when it starts; a link whose cluster is gone is removed at the next start or deletion of any cluster.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
from pathlib import Path

from cluster.home import Home, clusters_directory
from cluster.state import intents

LINKS = ".links"


def remember(home: Home) -> None:
    """Register a cluster so that `balsa ls` lists it. Errors are ignored, since an unlisted cluster works all the
    same.
    """
    with contextlib.suppress(OSError):
        clusters_directory().mkdir(mode=0o700, parents=True, exist_ok=True)
        prune()
        if not home.name:
            real = home.root.resolve()
            link = clusters_directory() / LINKS / hashlib.sha256(os.fsencode(real)).hexdigest()[:16]
            link.parent.mkdir(exist_ok=True)
            link.symlink_to(real)


def prune() -> None:
    """Remove the links to directories that no longer exist."""
    with contextlib.suppress(OSError):
        for link in _entries(clusters_directory() / LINKS):
            if not link.exists():
                link.unlink(missing_ok=True)


def homes(*besides: Home) -> list[Home]:
    """List the clusters: the named ones by name, then the others and `besides` by directory."""
    named = [each for each in _entries(clusters_directory()) if each.name != LINKS]
    others = {each.resolve() for each in _entries(clusters_directory() / LINKS)}
    others |= {each.root.resolve() for each in besides}
    others -= {each.resolve() for each in named}
    return [home for home in map(Home, (*named, *sorted(others))) if _is_ours(home)]


def _is_ours(home: Home) -> bool:
    try:
        known_by = home.root / intents.DELETE if intents.is_deleting(home) else home.spec
        return known_by.stat().st_uid == os.geteuid()
    except OSError:
        return False


def _entries(directory: Path) -> list[Path]:
    try:
        return sorted(directory.iterdir())
    except OSError:
        return []
