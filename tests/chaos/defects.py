"""Defects to plant in the store: the like of the bugs that etcd's robustness tests list, by their issues' numbers,
a stale read, and a missing fsync. `plant` patches this process, and so the members that run in it or are forked
from it. Each defect keeps its bug's trigger, however rare that is.
"""

from collections.abc import Callable
from contextlib import ExitStack
from types import SimpleNamespace
from typing import Any, NamedTuple
from unittest.mock import patch

from msgspec.structs import replace

from balsa_base.program import durability
from balsa_store.mvcc import loader
from balsa_store.mvcc.messages import TxnRequest
from balsa_store.mvcc.store import MvccStore
from balsa_store.raft.core.applier import Applier
from balsa_store.raft.core.replica import Replica
from balsa_store.raft.storage.entry import unpack_commands
from balsa_store.service.proposer import Proposer
from balsa_store.state.machine import StoreMachine
from balsa_store.watch.hub import BROADCAST_ID, WatchHub
from balsa_store.watch.stream import WatchResponse


class Defect(NamedTuple):
    """`patches` has where, the attribute, and what makes the defective one of the right one."""

    what: str
    patches: list[tuple[Any, str, Callable[[Any], Any]]]
    members: int  # in a store of this size it can show


DEFECTS: dict[str, Defect] = {}


def plant(name: str) -> ExitStack:
    """Plant a defect, until what is returned is closed."""
    planted = ExitStack()
    for where, attribute, make in DEFECTS[name].patches:
        planted.enter_context(patch.object(where, attribute, make(vars(where)[attribute])))
    return planted


def _defect(name, where, attribute, members=3):
    def register(make):
        DEFECTS.setdefault(name, Defect(make.__doc__, [], members)).patches.append((where, attribute, make))
        return make

    return register


@_defect("stale-read", Proposer, "linearize")
def _stale_read(right):
    """A member without a leader answers reads from its own data."""

    async def linearize(self):
        if self.engine.status().leader_id:
            await right(self)

    return linearize


@_defect("missing-fsync", durability, "sync_data")
def _missing_fsync(_):
    """Nothing is synced. A simulated disk has to leave out its own syncs for this."""
    return lambda descriptor: None


@_defect("13766", Applier, "__init__")
def _note_last_entry(right):
    """After a crash, the entry that was being applied counts as applied."""

    def init(self, core, *more):
        right(self, core, *more)
        self.skipped = core.log.last_index

    return init


@_defect("13766", Applier, "_apply_commands")
def _skip_last_entry(right):
    return lambda self, index, data: None if index == self.skipped else right(self, index, data)


@_defect("14370", Replica, "sync", members=1)
def _lone_member_syncs_late(right):
    """A lone member answers a write before it has synced it."""

    def sync(self):
        if self._electorate.quorum > 1:
            return right(self)
        wal = self._log.wal
        (file := wal._file).sync()
        unsynced = wal._file = SimpleNamespace(write=file.write, sync=lambda: None, close=file.close)
        try:
            return right(self)
        finally:
            wal._file = file if wal._file is unsynced else wal._file

    return sync


@_defect("14571", StoreMachine, "load")
def _users_not_restored(right):
    """A member that loads a snapshot does not take its users and roles."""

    def load(self, chunks):
        put_in_place = yield from right(self, chunks)

        def without_users():
            users = self.auth
            put_in_place()
            self.auth = users

        return without_users

    return load


@_defect("14685", Replica, "snapshot_meta")
def _index_behind_the_data(right):
    """The index that is stored with the data lags behind them, so a restart applies an entry again."""

    def snapshot_meta(self):
        applied = self.core.applied
        is_possible = applied - 1 > self.compaction.snapshot_index
        return self.compaction.begin(applied - 1, self.membership) if is_possible else right(self)

    return snapshot_meta


@_defect("15220", WatchHub, "request_progress")
def _progress_overtakes(_):
    """A progress notification overtakes the events that wait for their stream."""

    def request_progress(self, stream):
        stream.put(WatchResponse(BROADCAST_ID, self._store.revision))
        events_from = next((at for at, response in enumerate(stream._outbox) if response.batch), None)
        if events_from is not None:
            stream._outbox.insert(events_from, stream._outbox.pop())

    return request_progress


@_defect("15271", WatchHub, "reset")
def _watch_goes_back(right):
    """A member that gets a snapshot moves the watches that are ahead of it back to its own revision."""

    def reset(self, store):
        for stream in self._streams:
            for watcher in stream.watchers.values():
                watcher.next_revision = min(watcher.next_revision, self._store.revision + 1)
        right(self, store)

    return reset


@_defect("17247", WatchHub, "_backlog")
def _event_twice(right):
    """A watch that catches up gets an event twice if the last revision has several."""

    def backlog(self, watcher):
        found = right(self, watcher)
        if len(found.changes) > 1 and found.changes[-1].mod_revision == found.changes[-2].mod_revision:
            found.changes = [*found.changes, found.changes[-1]]
        return found

    return backlog


@_defect("17529", WatchHub, "_offer_batch")
def _starved_stream_loses(right):
    """Events for a stream that is full are dropped, and its watches go on."""
    return lambda self, watcher, *more: right(self, watcher, *more) if watcher.stream.has_room else None


@_defect("17780", loader, "loading")
def _revision_goes_back(right):
    """A member that loads its data takes the revision from the keys, which forget a last deletion."""

    def loading(*arguments):
        store = yield from right(*arguments)
        if (last := store.log.slice(max(0, len(store.log) - 1), 1)) and not last[0].version:
            store.revision -= 1
        return store

    return loading


def _without_deletions_at_the_compaction(right, is_affected):
    def kept_history(self, start_revision, limit, key=None):
        changes = right(self, start_revision, limit, key)
        if not is_affected(self):
            return changes
        return [
            change for change in changes if change.version or change.mod_revision != self.compact_revision
        ]

    return kept_history


@_defect("18089", MvccStore, "kept_history")
def _compaction_drops_its_deletion(right):
    """A compaction at the revision of a deletion takes that event from the watches that still need it."""
    return _without_deletions_at_the_compaction(right, lambda _: True)


@_defect("19179", MvccStore, "kept_history")
def _finished_compaction_drops_its_deletion(right):
    """Once a compaction has freed its memory, a watch from its revision misses the deletion there."""
    return _without_deletions_at_the_compaction(
        right, lambda store: not store.log.position(store.compact_revision)
    )


@_defect("18667", Applier, "_apply_commands")
def _note_who_asked(right):
    """Only the member that was asked runs a transaction's reads, so the others write although a read has failed."""

    def apply_commands(self, index, data):
        self._machine.was_asked = any(
            command.session == self._proposals.session for command in unpack_commands(data)
        )
        right(self, index, data)

    return apply_commands


@_defect("18667", StoreMachine, "_apply")
def _others_skip_the_reads(right):
    def apply(self, command):
        if isinstance(command, TxnRequest) and not self.was_asked:
            command = replace(
                command,
                success=type(command.success)(
                    operation for operation in command.success if not operation.request_range
                ),
                failure=type(command.failure)(
                    operation for operation in command.failure if not operation.request_range
                ),
            )
        return right(self, command)

    return apply


@_defect("20221", WatchHub, "create")
def _future_watch_begins_now(right):
    """A watch from a revision that its member has not reached gets older events."""

    def create(self, *arguments):
        if (watcher := right(self, *arguments)) is not None:
            watcher.next_revision = min(watcher.next_revision, self._store.revision + 1)
        return watcher

    return create
