"""A member's background jobs, which run beside its turns (`turns`): writing snapshots, and installing those that
the leader sent.

One job at a time. A snapshot is written a piece at a time, the file work in a thread, at full speed while the log
rests. While the log grows, the snapshot keeps to a stated rate, unless the log grows so fast that it must hurry.
One that came is loaded a piece at a time beside the state that still serves. Turns, and so heartbeats and answers,
go on meanwhile; only the last step of either job, and each piece of the log that is forgotten then, needs a moment
between two turns.
When there is nothing else to do, the files are scrubbed.

An error ends the member, as one in a turn does. A snapshot of its own that does not fit on the disk is not fatal,
because the log has everything. However a job ends, it releases its view of the state and its files, and no thread
of it is still running.
"""

import asyncio
import errno
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import ExitStack, suppress
from typing import Any, Protocol, runtime_checkable

from balsa_base.program import logs
from balsa_base.program.tasks import shielded
from balsa_store.data_version import COLUMN_SNAPSHOTS, COMPRESSED_SNAPSHOTS
from balsa_store.raft.core.replica import Replica
from balsa_store.raft.errors import Corrupted
from balsa_store.raft.interface import StateMachine, Stopped
from balsa_store.raft.storage.snapshot import SnapshotMeta, SnapshotStore
from balsa_store.raft.turns import Turns

REMOVAL_PAUSE_S = 0.05
"""The pause between two steps of removing files. A file system mounted with `discard` syncs nothing else while it
frees blocks.
"""

SCRUB_INTERVAL_S = 3600.0
SCRUB_BYTES_PER_S = 4 * 1024 * 1024
NO_ROOM_PAUSE_S = 30.0
"""After a snapshot that did not fit, the next waits so long, or until the disk is no longer low."""

_FREE_SPACE_INTERVAL_S = 0.1
_COUNT_INTERVAL_S = 0.5
_HURRIED_SLICE_S = 0.01
_SLICE_BYTES = 4 * 1024 * 1024
"""A snapshot that lags takes so much of the loop at a time, which slows the writes that it must keep up with."""

_NO_ROOM = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
_NO_MORE = object()
_log = logs.get("store.raft")


@runtime_checkable
class _ClosableView(Protocol):
    def close(self) -> None:
        """Release a view whose chunks may not have been read to their end."""


@runtime_checkable
class _CountingMachine(Protocol):
    def count_changes(self) -> tuple[int, int]:
        """Return a count of changes, which only a restore resets, and the cost of a snapshot in records."""


class Background:
    def __init__(
        self,
        replica: Replica,
        machine: StateMachine,
        snapshots: SnapshotStore,
        turns: Turns,
        bytes_per_s: int,
        failed: Callable[[BaseException], None],
        scrub_steps: Callable[[], Iterator[int]] = lambda: iter(()),
    ) -> None:
        self._replica = replica
        self._machine = machine
        self._snapshots = snapshots
        self._turns = turns
        self._bytes_per_s = bytes_per_s
        self._failed = failed
        self._job: asyncio.Task[None] | None = None
        self._snapshot_not_before = self._measured_at = 0.0
        self._scrubbed_at = time.monotonic()
        self._scrub_steps = scrub_steps
        self._counts = machine.count_changes if isinstance(machine, _CountingMachine) else lambda: (0, 0)
        self._note_snapshot()
        self._counted_at = time.monotonic()

    def look(self) -> None:
        """Start the background job that is due, unless one is running: install or write a snapshot, remove
        old files, or check files for damage. This is called after every pass of the Raft loop."""
        if time.monotonic() >= self._measured_at + _FREE_SPACE_INTERVAL_S:
            self._measure_free_space()
        if self._job is not None:
            return
        if time.monotonic() >= self._counted_at + _COUNT_INTERVAL_S:
            self._count_changes()
        if self._replica.installer.received is not None:
            self._start_job(self._install_snapshot())
        elif self._replica.compaction.has_segments_to_spare:
            self._start_job(self._clean_up())
        elif self._replica.snapshot_due:
            if time.monotonic() >= self._snapshot_not_before:
                self._start_job(self._take_snapshot())
        elif time.monotonic() >= self._scrubbed_at + SCRUB_INTERVAL_S:
            self._start_job(self._scrub())

    async def stop(self) -> None:
        if self._job is not None:
            self._job.cancel()
            await asyncio.gather(self._job, return_exceptions=True)
        if (received := self._replica.installer.received) is not None:
            received[0].abort()

    def _measure_free_space(self) -> None:
        compaction = self._replica.compaction
        self._measured_at = time.monotonic()
        was_low = compaction.is_disk_low
        with suppress(OSError):  # the next write tells what is wrong with the directory
            compaction.note_free_space(self._snapshots.free_bytes(), self._replica.core.applied)
        if was_low and not compaction.is_disk_low:
            self._snapshot_not_before = 0.0

    def _count_changes(self) -> None:
        self._counted_at = time.monotonic()
        changes, records = self._counts()
        # A snapshot in rows is worth replacing by one in columns, as if all of its records had changed.
        is_outdated = self._writes_columns and not self._had_columns
        unsaved = records if is_outdated else changes - self._changes_at_snapshot
        self._replica.compaction.note_changes(unsaved, records)

    @property
    def _writes_columns(self) -> bool:
        return COLUMN_SNAPSHOTS.is_in(self._replica.greeter.version())

    def _note_snapshot(self) -> None:
        """Note that the newest snapshot has the state as it is now."""
        self._changes_at_snapshot, _ = self._counts()
        self._had_columns = self._writes_columns

    def _start_job(self, job: Coroutine[Any, Any, None]) -> None:
        self._job = asyncio.get_running_loop().create_task(self._run_reporting_failure(job))
        self._job.add_done_callback(lambda _: job.close())  # A stop may cancel the task before it begins.

    async def _run_reporting_failure(self, job: Coroutine[Any, Any, None]) -> None:
        try:
            await job
        except Stopped:
            pass
        except Exception as error:
            self._failed(error)
        finally:
            self._job = None

    async def _take_snapshot(self) -> None:
        meta = self._replica.snapshot_meta()
        self._note_snapshot()
        try:
            await self._write(meta)
        except OSError as error:
            if error.errno not in _NO_ROOM:
                raise
            self._replica.compaction.give_up()
            self._snapshot_not_before = time.monotonic() + NO_ROOM_PAUSE_S
            path = self._snapshots.path(meta.index, meta.term)
            _log.warning(
                "no room for a snapshot; the log grows until there is", file=path, why=error.strerror
            )
            return
        await self._turns.between(lambda: self._replica.snapshot_taken(meta))
        await self._clean_up()
        _log.info("took a snapshot", index=meta.index, term=meta.term)

    async def _write(self, meta: SnapshotMeta) -> None:
        loop = asyncio.get_running_loop()
        compaction = self._replica.compaction
        may_compress = COMPRESSED_SNAPSHOTS.is_in(self._replica.greeter.version())
        with ExitStack() as held:
            view = self._machine.snapshot()
            if isinstance(view, _ClosableView):
                held.callback(view.close)
            writer = await _in_thread(
                lambda: held.enter_context(self._snapshots.write(meta, may_compress, compaction.added_bytes))
            )
            written = 0
            not_before = loop.time()
            log_bytes = compaction.log_bytes
            chunks = iter(view.chunks())
            while some := _take(chunks, _HURRIED_SLICE_S if compaction.hurries(written) else 0.0):
                await _in_thread(writer.write_all, some)
                size_bytes = sum(map(len, some))
                written += size_bytes
                # A piece counts against the rate only if a write has had to share the loop and the disk with it.
                if compaction.log_bytes != log_bytes:
                    not_before += size_bytes / self._bytes_per_s
                    await asyncio.sleep(0 if compaction.hurries(written) else not_before - loop.time())
                else:
                    not_before = max(not_before, loop.time())
                log_bytes = compaction.log_bytes
            await _in_thread(writer.finish)

    async def _scrub(self) -> None:
        """Verify the checksums of the snapshot and the WAL at a limited rate, until other work is due. If a file is
        damaged, request a new snapshot, which makes that file unnecessary.
        """
        replica = self._replica
        try:
            steps = self._scrub_steps()
            while (size_bytes := await _in_thread(next, steps, None)) is not None:
                if replica.snapshot_due or replica.installer.received is not None:
                    break
                await asyncio.sleep(size_bytes / SCRUB_BYTES_PER_S)
        except (Corrupted, FileNotFoundError) as damage:
            replica.compaction.damaged(replica.compaction.snapshot_index, str(damage))
        except OSError as error:
            _log.warning("cannot scrub the files", why=error)
        self._scrubbed_at = time.monotonic()

    async def _install_snapshot(self) -> None:
        received = self._replica.installer.received
        assert received is not None
        await _in_thread(received[0].finish)
        for _ in self._replica.installer.load():
            await asyncio.sleep(0)
        await self._turns.between(self._replica.install_received)
        self._note_snapshot()
        await self._clean_up()

    async def _clean_up(self) -> None:
        """Drop the log entries, WAL segments and older snapshots that the newest snapshot makes unnecessary."""
        compaction = self._replica.compaction
        pieces = compaction.forgetting()
        while await self._turns.between(lambda: next(pieces, _NO_MORE)) is not _NO_MORE:  # noqa: ASYNC110
            await asyncio.sleep(0)
        pieces = compaction.removing()
        while await _in_thread(next, pieces, _NO_MORE) is not _NO_MORE:  # noqa: ASYNC110
            await asyncio.sleep(REMOVAL_PAUSE_S)


async def _in_thread[T](function: Callable[..., T], *arguments: Any) -> T:
    """Call a function in a thread. A cancelled caller still waits for it, so that no file is closed under it."""
    call = asyncio.get_running_loop().run_in_executor(None, function, *arguments)
    try:
        return await shielded(call)
    except asyncio.CancelledError:
        await asyncio.gather(call, return_exceptions=True)
        raise


def _take(chunks: Iterator[bytes], duration_s: float) -> list[bytes]:
    """Take the next chunk, and more until the time is up or they have `_SLICE_BYTES` together."""
    taken = []
    size_bytes = 0
    end = time.monotonic() + duration_s
    for chunk in chunks:
        taken.append(chunk)
        size_bytes += len(chunk)
        if time.monotonic() >= end or size_bytes >= _SLICE_BYTES:
            break
    return taken
