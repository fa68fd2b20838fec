"""A snapshot that a client downloads. While it lasts, the member cannot free compacted history.

The client decides how long that is, so the member ends a download that stalls, or that costs it too much space.
The history is free at once. The client learns the reason when it continues to read.
"""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import closing

from balsa_base.program import logs
from balsa_store.backup import snapshot_file
from balsa_store.backup.etcd_buckets import EtcdView
from balsa_store.errors import DownloadEnded
from balsa_store.service.proposer import Proposer

STALL_S = 60.0
STALL_AT_QUOTA_S = 2.0  # The member refuses writes meanwhile.
MOST_OF_QUOTA = 1.5  # Writes through other members take this one beyond its quota.
_CHECK_INTERVAL_S = 0.25

_log = logs.get("store")


async def pieces(service: Proposer) -> AsyncGenerator[tuple[bytes, int]]:
    """Yield the pieces of a snapshot file, each with the bytes that remain. Other tasks run in between. The caller
    must close the generator. Raises DownloadEnded."""
    await service.between_entries()
    with closing(_Download(service)) as download:
        for piece, remaining_bytes in download.pieces:
            download.idle_checks = 0
            if piece:
                yield piece, remaining_bytes
                if not remaining_bytes:
                    return
            await asyncio.sleep(0)
        raise DownloadEnded(f"the member has ended the download of the snapshot, because {download.failure}")


def reason_to_end(stalled_s: float, size_bytes: int, quota_bytes: int, holds_history: bool) -> str | None:
    """Return why a download must end, or None if it may continue. Pure."""
    if stalled_s >= STALL_S:
        return f"the client has read nothing for {STALL_S:.0f} s"
    if not holds_history:
        return None
    is_stalled_at_quota = stalled_s >= STALL_AT_QUOTA_S and size_bytes >= quota_bytes
    if is_stalled_at_quota or size_bytes >= quota_bytes * MOST_OF_QUOTA:
        return "it kept the member from freeing compacted history, and the member has reached its quota"
    return None


class _Download:
    def __init__(self, service: Proposer) -> None:
        self._service = service
        self._view = EtcdView(service.machine, service.engine.status())
        self.pieces = snapshot_file.pieces(self._view)
        self.failure: str | None = None
        # Checks are counted instead of seconds, so that a pause of the member is not blamed on the client.
        self.idle_checks = 0
        self._schedule_check()

    def close(self) -> None:
        self._timer.cancel()
        self.pieces.close()
        self._view.close()

    def _schedule_check(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(_CHECK_INTERVAL_S, self._check)

    def _check(self) -> None:
        self.idle_checks += 1
        store = self._service.machine.store
        self.failure = reason_to_end(
            self.idle_checks * _CHECK_INTERVAL_S,
            store.size_bytes,
            self._service.limits.full_at_bytes,
            store.holds_compacted_history,
        )
        if self.failure is None:
            self._schedule_check()
        else:
            _log.warning("ended the download of a snapshot", why=self.failure)
            self.close()
