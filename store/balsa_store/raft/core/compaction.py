"""Decides when a snapshot of the state machine is due, and how much of the log is dropped afterwards.

With room to spare, the WAL holds up to some hundred MiB, so that snapshots are rare. On a disk that is nearly full
it holds as little as it can: a member whose own WAL filled the disk could not write the snapshot that frees it.
"""

from collections.abc import Generator, Iterator
from pathlib import Path

from balsa_base.program import logs
from balsa_store.raft.config import RaftConfig
from balsa_store.raft.errors import Corrupted
from balsa_store.raft.membership import Membership
from balsa_store.raft.storage.directory import Storage
from balsa_store.raft.storage.disk import Reader
from balsa_store.raft.storage.log import FIRST
from balsa_store.raft.storage.snapshot import SnapshotMeta

CHEAP_SNAPSHOT_BYTES = 16 * 1024 * 1024
LOG_PER_SNAPSHOT = 4
"""A snapshot larger than that is due when a quarter of what it exceeds it by has been written to the log."""

QUIET_LOG_BYTES = 256 * 1024
"""A log that grows less than this between two checks is quiet. The heartbeats of a small Kubernetes cluster write a
fifth of it in a minute.
"""

_HELD_PER_WRITTEN = 16
_BUSY_LOG_BYTES = 4 * 1024 * 1024
"""Hundreds of nodes write more than that. Their log is quiet when it holds far more, as it does after a load."""

LONG_REPLAY_CHANGES = 100_000
RECORDS_PER_REPLAYED = 4
"""A few large transactions can hold many changes. Replaying one takes about three times as long as loading it from
a snapshot, and ten times as long as writing it to one. So a snapshot is worth its cost after this many changes, if
they are also a quarter of the records. It waits for a pause of the log, so that it slows no write.
"""

LOW_DISK_BYTES = 512 * 1024 * 1024
"""With less free space, the WAL is kept short. Three members on one disk need some seconds to fill that much."""

FREED_AT_ONCE = 64
SCANNED_AT_ONCE = 512
"""These two count the entries handled in one step, after which other work runs. Most entries have not been touched
for so long that each is a cache miss.
"""

_log = logs.get("store.raft")


class Compaction:
    def __init__(self, config: RaftConfig, storage: Storage) -> None:
        self.snapshot_index = storage.snapshot_index
        self._previous_index = 0  # of the snapshot before the newest one
        self._config = config
        self._log = storage.log
        self._snapshots = storage.snapshots
        self._member_id = storage.member_id
        self._wanted = False
        self._is_damaged = False
        self._shrinks = False
        self._log_bytes_at_look = self._log_bytes_at_count = 0
        self._log_bytes_at_snapshot = self._log_bytes_at_last_snapshot = 0
        self.is_disk_low = False
        self._makes_room = False
        self._newest: Path | None = None
        self._obsolete: list[Path] = []  # segments of the log

    def due(self, applied: int) -> bool:
        """Tell whether a snapshot is due.

        One is due after a set number of entries or bytes of log. The threshold rises with the size of the last
        snapshot, so that writing snapshots stays a fraction of the work.
        """
        behind = applied - max(self.snapshot_index, FIRST[1])
        if self._is_damaged:
            return True  # the last snapshot is replaced even if nothing was applied since
        is_asked_for = self._wanted or self._shrinks or self._makes_room
        if is_asked_for and behind > 0:
            return True
        if behind < self._config.snapshot_count and self._written < self._config.limits.snapshot_wal_bytes:
            return False
        if self._written >= self._config.limits.snapshot_wal_bytes + self._worth:
            return behind > 0
        return behind >= self._config.snapshot_count and self._written >= self._worth

    def shrink_if_quiet(self, state_bytes: int) -> None:
        """Request a snapshot to free the log's memory if little was written since the last call, unless the state
        is much larger than the log. Call this periodically.
        """
        written = self._log.appended_bytes - self._log_bytes_at_look
        self._log_bytes_at_look = self._log.appended_bytes
        if written < _BUSY_LOG_BYTES:
            held = sum(len(entry[0]) for entry in self._log.entries)
            is_quiet = written < max(QUIET_LOG_BYTES, held // _HELD_PER_WRITTEN)
            self._shrinks = is_quiet and held > max(2 * QUIET_LOG_BYTES, state_bytes // LOG_PER_SNAPSHOT)

    def note_changes(self, changes: int, records: int) -> None:
        """Request a snapshot if a restart or a follower would replay many `changes` of the state's `records`, and
        little was written since the last call. Call this about once a second.
        """
        written = self._log.appended_bytes - self._log_bytes_at_count
        self._log_bytes_at_count = self._log.appended_bytes
        if written < QUIET_LOG_BYTES and changes >= max(LONG_REPLAY_CHANGES, records // RECORDS_PER_REPLAYED):
            self._shrinks = True

    @property
    def log_bytes(self) -> int:
        """Return how many bytes have been appended to the log since the start."""
        return self._log.appended_bytes

    def note_free_space(self, free_bytes: int, applied: int) -> None:
        """Take note of the disk's free space. If it is low, a snapshot is due as soon as it frees more than it
        takes."""
        self.is_disk_low = free_bytes < LOW_DISK_BYTES
        freed_bytes = self._log.wal.detachable_bytes(applied) if self.is_disk_low else 0
        self._makes_room = freed_bytes > 0 and self._snapshots.file_bytes() < min(freed_bytes, free_bytes)

    @property
    def has_segments_to_spare(self) -> bool:
        """Tell whether a nearly full disk has WAL segments that a snapshot covers, kept only for slow followers."""
        is_possible = self.is_disk_low and not self._is_damaged
        return is_possible and self._log.wal.detachable_bytes(self.snapshot_index) > 0

    def hurries(self, done_bytes: int) -> bool:
        """Tell whether the snapshot being written, of which `done_bytes` are done, must ignore its rate limit.

        It must be complete before the next one is due. So it hurries if its finished share is smaller than the
        share of the log's threshold that has been written since it began. It always hurries on a low disk.
        """
        due_bytes = self._config.limits.snapshot_wal_bytes + self._worth
        return self.is_disk_low or self._written * self._snapshots.size_bytes > due_bytes * done_bytes

    @property
    def _worth(self) -> int:
        """Return how many bytes of log justify the next snapshot."""
        return max(self._snapshots.size_bytes - CHEAP_SNAPSHOT_BYTES, 0) // LOG_PER_SNAPSHOT

    @property
    def _written(self) -> int:
        return self._log.appended_bytes - self._log_bytes_at_snapshot

    @property
    def added_bytes(self) -> int:
        """Return how many bytes of log lie between the previous snapshot and the one that is being written."""
        return self._log_bytes_at_snapshot - self._log_bytes_at_last_snapshot

    def begin(self, applied: int, membership: Membership) -> SnapshotMeta:
        """Note that a snapshot begins, and return its metadata: the applied index, its term and the membership."""
        self._log_bytes_at_last_snapshot = self._log_bytes_at_snapshot
        self._log_bytes_at_snapshot = self._log.appended_bytes
        term = self._log.term_at(applied)
        assert term is not None, f"applied {applied} is not in the log"
        return SnapshotMeta(applied, term, membership)

    def give_up(self) -> None:
        """Note that the snapshot that was begun could not be written, so that it is still due."""
        self._log_bytes_at_snapshot = self._log_bytes_at_last_snapshot

    def for_follower(self, peer: int) -> tuple[SnapshotMeta, Reader] | None:
        """Open the newest snapshot for a follower, or return None until a usable one has been written.

        The snapshot must list both the follower and this leader as members. Otherwise the follower would disconnect
        from a leader that it does not know and never get the rest of the log, so a newer snapshot is requested.
        """
        if self._wanted or self._is_damaged:
            return None
        path = self._snapshots.latest()
        if path is None:
            self.damaged(self.snapshot_index, "the snapshot is missing")
            return None
        try:
            meta = self._snapshots.read_meta(path)
        except Corrupted as error:
            self.damaged(self.snapshot_index, str(error))
            return None
        known = meta.membership.members
        self._wanted = peer not in known or self._member_id not in known
        return None if self._wanted else (meta, self._snapshots.open(path))

    def damaged(self, index: int, why: str) -> None:
        """Request a new snapshot from memory, because the one at `index`, or the WAL, is damaged."""
        if index >= self.snapshot_index and not self._is_damaged:
            self._is_damaged = True
            _log.error("a file is damaged; taking a snapshot in its place", index=index, why=why)

    def taken(self, meta: SnapshotMeta) -> None:
        """Record that a snapshot has been written, so that the log before it can be dropped."""
        if meta.index >= self.snapshot_index:  # no newer one came from the leader meanwhile
            self._is_newest(meta)

    def installed(self, meta: SnapshotMeta) -> None:
        """Sync the log, and record that the leader's snapshot has replaced the state and the log."""
        self._log.sync()
        self._is_newest(meta)

    def _is_newest(self, meta: SnapshotMeta) -> None:
        self._previous_index = self.snapshot_index
        self.snapshot_index = meta.index
        self._wanted = self._is_damaged = self._makes_room = False
        self._newest = self._snapshots.path(meta.index, meta.term)

    def forgetting(self) -> Iterator[None]:
        """Drop the log entries that the newest snapshot covers, some at each `next`, since freeing hundreds
        of megabytes takes a while. Each `next` must be between two passes of the Raft loop."""
        while self._log.replaced:
            del self._log.replaced[-FREED_AT_ONCE:]
            yield
        base = yield from self._catch_up_base()
        if not self.is_disk_low:
            # A follower that gets the previous snapshot needs the entries after it, or else a second snapshot.
            # For an even older snapshot, the log would have no bound.
            being_read = self._snapshots.indexes_being_read()
            base = min([base, *(index for index in being_read if index >= self._previous_index)])
        while self._log.base_index < base:
            self._log.compact(min(self._log.base_index + FREED_AT_ONCE, base))
            yield
        self._obsolete += self._log.wal.detach(self.snapshot_index if self.is_disk_low else base)

    def _catch_up_base(self) -> Generator[None, None, int]:
        """Return the index to compact to. It lies before the snapshot, so that a slow follower can still catch
        up."""
        base = self.snapshot_index
        size_bytes = self._config.limits.snapshot_wal_bytes // 2
        if self._shrinks:
            size_bytes = min(size_bytes, QUIET_LOG_BYTES // 4)
            self._shrinks = False
        while base > self._log.base_index and self.snapshot_index - base < self._config.catch_up_entries:
            size_bytes -= self._log.entry_bytes(base)
            if size_bytes < 0:
                break
            base -= 1
            if base % SCANNED_AT_ONCE == 0:
                yield
        return base

    def removing(self) -> Iterator[None]:
        """Delete obsolete WAL segments and snapshots, a part at each `next`, because much at once would hold up
        every sync on the disk. This may run in a thread, as long as no snapshot is written or installed meanwhile.
        Raises DiskFailed.
        """
        while self._obsolete:
            self._log.wal.remove([self._obsolete.pop(0)])
            yield
        if self._newest is not None:
            yield from self._snapshots.pruning(self._newest)
