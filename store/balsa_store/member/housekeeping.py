"""A member's background tasks: freeing compacted memory, maintaining scratch files, choosing the format of
snapshots, auto-compaction, progress notifications, and sweeping connections.

Auto-compaction runs on the leader only. `periodic` samples the revision and compacts to the one that was
current a period ago; `revision` keeps the last N.
"""

import asyncio
import gc
import os
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import NoReturn

from balsa_base.program import logs
from balsa_base.program.scratch import ScratchSpace
from balsa_base.program.ticks import POLL_S, tick
from balsa_store.api.http.server import Server
from balsa_store.data_version import COLUMN_SNAPSHOTS
from balsa_store.member.settings import Retention
from balsa_store.mvcc.errors import Compacted, RequestError
from balsa_store.mvcc.messages import CompactionRequest
from balsa_store.raft.interface import Role
from balsa_store.service import capabilities
from balsa_store.service.service import StoreService
from balsa_store.state.machine import RELEASE_STEP

RELEASE_INTERVAL_S = POLL_S
RELEASE_PAUSE_S = 0.005  # between steps, for others to run
SCRATCH_PAUSE_S = 0.05  # between steps, for the WAL to have the disk
SHRINK_INTERVAL_S = 60.0
SWEEP_INTERVAL_S = 4.0
FREEZE_INTERVAL_S = 0.25
IDLE_INTERVAL_S = POLL_S  # while nothing is new
COLLECT_AFTER = (500, 20, 50)  # new objects, and collections of the younger generation
FREEZE_KEYS = (
    100_000  # the number of new keys that triggers a freeze; the index holds a thousand in one object
)
REVISION_MODE_INTERVAL_S = 300.0  # as in etcd
SAMPLES_PER_PERIOD = 10

log = logs.get("housekeeping")


async def release_memory(service: StoreService) -> None:
    while True:
        more = service.machine.release_some(RELEASE_STEP)
        await (asyncio.sleep(RELEASE_PAUSE_S) if more else tick(RELEASE_INTERVAL_S))


async def switch_to_columns(service: StoreService) -> None:
    """Enable the snapshots that load faster once the store is large. Until then, it keeps its data version."""
    while not service.machine.has(COLUMN_SNAPSHOTS):
        await tick(IDLE_INTERVAL_S)
        if service.machine.store.is_large and service.engine.status().role is Role.LEADER:
            with suppress(RequestError):  # It falls due again, on some leader.
                if await capabilities.enable(service, COLUMN_SNAPSHOTS):
                    log.info("the store is large, so it now writes snapshots in columns")


async def tend_scratch(scratch: ScratchSpace) -> None:
    while True:
        while scratch.needs_tending:
            await asyncio.to_thread(scratch.tend)
            await asyncio.sleep(SCRATCH_PAUSE_S)
        await tick(IDLE_INTERVAL_S)


def exit_on_damage(why: str) -> NoReturn:
    """Log damage to a scratch file, and exit at once as a crash would: an exception could leave a watch a gap."""
    log.error("cannot go on", reason=f"{why}. No data is lost: start the member again, and check its disk")
    os._exit(1)


async def shrink_log(service: StoreService) -> None:
    while True:
        await tick(SHRINK_INTERVAL_S)
        service.engine.shrink_log_if_quiet(service.machine.store.size_bytes)


async def tend_collector(service: StoreService) -> None:
    """Run Python's garbage collector periodically and freeze the survivors, so that it never walks the whole store.

    With a million keys, that walk would often stall the loop for 0.1 s. Reference counts still free frozen
    objects; only a cycle of them would stay, and the store's data has none. Collections are frequent while
    objects or keys are being added, so that each has little to examine and finds it in the processor's
    caches: a thousand log entries, some seconds old and scattered among the values of a large store, can take
    20 ms.
    """
    gc.set_threshold(*COLLECT_AFTER)
    collections_before = keys_before = -1
    while True:
        collections = gc.get_stats()[0]["collections"]
        keys = len(service.machine.store.index)
        if is_new := collections != collections_before or abs(keys - keys_before) >= FREEZE_KEYS:
            collections_before = collections
            keys_before = keys
            gc.collect()
            gc.freeze()
        await tick(FREEZE_INTERVAL_S if is_new else IDLE_INTERVAL_S)


async def sweep_connections(server: Server) -> None:
    loop = asyncio.get_running_loop()
    while True:
        await tick(SWEEP_INTERVAL_S)
        server.sweep(loop.time())


async def notify_progress(service: StoreService, interval_s: float) -> None:
    while True:
        await asyncio.sleep(interval_s)
        service.machine.hub.notify_progress()


async def auto_compact(service: StoreService, retention: Retention, now: Callable[[], float]) -> None:
    if retention.period_s is not None:
        await _compact_by_time(service, retention.period_s, now)
    elif retention.revisions is not None:
        await _compact_by_revision(service, retention.revisions)


async def _compact_by_time(service: StoreService, period_s: float, now: Callable[[], float]) -> None:
    interval_s = min(period_s, 3600.0) / SAMPLES_PER_PERIOD
    samples: deque[tuple[float, int]] = deque()
    while True:
        samples.append((now(), service.machine.store.revision))
        await asyncio.sleep(interval_s)
        old_enough = 0
        while samples and samples[0][0] <= now() - period_s:
            old_enough = samples.popleft()[1]
        if old_enough:
            await _compact(service, old_enough)


async def _compact_by_revision(service: StoreService, keep: int) -> None:
    while True:
        await asyncio.sleep(REVISION_MODE_INTERVAL_S)
        await _compact(service, service.machine.store.revision - keep)


async def _compact(service: StoreService, revision: int) -> None:
    leads = service.engine.status().role is Role.LEADER
    if not leads or revision <= service.machine.store.compact_revision:
        return
    try:
        await service.compact(CompactionRequest(revision))
        log.info("compacted", revision=revision)
    except Compacted:
        pass
    except RequestError as error:
        log.warning("could not compact", revision=revision, reason=error)
