"""How the process of a member ends that the cluster does without: each way has an exit status of its own, so that
whoever supervises it can tell them from a failure that a restart may fix."""

from __future__ import annotations

from store.component.exits import EXIT_FORGOTTEN, EXIT_REMOVED
from store.component.process import FatalError
from store.raft.errors import Forgotten, Removed, StorageError

_STATUSES: dict[type[StorageError], int] = {Forgotten: EXIT_FORGOTTEN, Removed: EXIT_REMOVED}


def fatal(error: BaseException | None) -> FatalError:
    """What the process says, and its exit status."""
    for kind, status in _STATUSES.items():
        if isinstance(error, kind):
            return FatalError(str(error), status=status)
    return FatalError(f"the consensus engine stopped: {error}")
