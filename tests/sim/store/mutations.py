"""Defects put back on purpose, one at a time: the simulation is worth what it finds.

B1–B7 are those of stock pysyncobj (see `tests/store/raft/test_stock_defects`), each in the form in which it
would have come back through our corrections; the others are what people get wrong in Raft, in its storage
and around it. A mutation patches attributes of the product's classes for the length of `applied`; nothing in
the product knows of it.
"""

import asyncio
import inspect
import math
import textwrap
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any
from unittest.mock import patch

from msgspec.structs import replace

import tests.sim.store.disk as sim_disk
import tests.sim.store.member as sim_member
from balsa_store.api.channel import named_writes
from balsa_store.client import failover
from balsa_store.client.errors import OutcomeUnknown, SessionExpired
from balsa_store.client.fence import Fence
from balsa_store.client.session import Session
from balsa_store.data_version import LATEST_VERSION, LEASE_STAMPS
from balsa_store.lease.table import LeaseTable
from balsa_store.mvcc import cold
from balsa_store.mvcc.sorted_map import SortedMap
from balsa_store.raft.core import adapter, applier, pending_changes, safety
from balsa_store.raft.core.adapter import Core
from balsa_store.raft.core.applier import Applier
from balsa_store.raft.core.election import Candidacy
from balsa_store.raft.core.install import Installer
from balsa_store.raft.core.proposals import Proposals
from balsa_store.raft.core.read_index import Reads, Rounds
from balsa_store.raft.core.replica import Replica
from balsa_store.raft.core.replication import Replication
from balsa_store.raft.core.requests import Requests
from balsa_store.raft.interface import RaftError
from balsa_store.raft.network.greeting import Greeter, Verdict
from balsa_store.raft.repair.repairer import Repairer
from balsa_store.raft.storage import watermark
from balsa_store.raft.storage.log import RESTORED_INDEX, RaftLog
from balsa_store.raft.storage.record import Kind, Record, pack_batch, pack_header
from balsa_store.raft.storage.snapshot import SnapshotStore
from balsa_store.raft.storage.wal import Wal
from balsa_store.state import log_commands as c
from balsa_store.state import version_switch
from balsa_store.state.lease_keeper import LeaseKeeper
from balsa_store.state.sessions import SessionTable
from balsa_store.watch.hub import WatchHub

TABLE: dict[str, list[tuple[Any, str, Callable[[Any], Any]]]] = {}
"""Name → where, attribute, and what makes the defective one of the right one; several, where defences overlap."""

CONDITIONS = {
    "early-commit-to-a-learner": (
        Replication,
        "send_early_commits",
        " or peer not in self._electorate.voters",
        "",
    ),
    "early-commit-before-noop": (
        *(Replica, "_count_own_disk", "self.requests.has_settled_members"),
        "self.core.applied >= self.requests._change_index",
    ),
    "own-round-of-a-learner": (Requests, "_is_own_round", " and peer in electorate.voters", ""),
    "own-round-before-noop": (Requests, "_is_own_round", " and core.commit >= core.noop_index", ""),
    "any-change-is-certain": (pending_changes, "last_certain", "followed = False", "followed = True"),
    "removed-votes-for-any": (
        Candidacy,
        "_log_end_of",
        "is_only_one_left and end[1] >= self._core.applied",
        "self._electorate.is_removed",
    ),
    "vote-below-floor": (Candidacy, "on_request_vote", "(term, index) < self._core.log.wal.floor", "False"),
    "stands-below-floor": (Candidacy, "_may_stand", " and not self._core.log.has_lost_entries", ""),
    "match-rises-by-rejection": (
        Core,
        "_receive_acknowledgement",
        "min(self.match(peer), first - 1)",
        "first - 1",
    ),
    "own-round-among-five": (Requests, "_is_own_round", "electorate.quorum == 2 and ", ""),
    "own-round-of-another-term": (
        *(Requests, "_is_own_round", "self._leads_in(message)", "core.is_leader"),
        *(Requests, "read", "self._send(core.leader,", "for peer in core.peers: self._send(peer,"),
    ),
    "change-before-its-commit-is-synced": (Applier, "apply", "not core.log.require_commit(index)", "False"),
    "candidate-outlives-its-voters": (
        *(Core, "set_members", "self.role is Role.CANDIDATE", "False"),
        *(Installer, "on_chunk", " or has_lost_election", ""),
    ),
}
"""Conditions that make a departure from Raft safe, each with what replaces it; several, where defences overlap.
`exhaustive` finds these."""

PRECAUTIONS = {
    "early-commit-during-a-change": (
        *(Replica, "_count_own_disk", "self.requests.has_settled_members"),
        "self.core.applied >= self.core.noop_index",
    ),
    "own-round-without-its-term": CONDITIONS["own-round-of-another-term"][:4],
}
"""Conditions on which safety does not rest, as docs/maintainers/raft-safety.md argues."""


@contextmanager
def applied(name: str) -> Iterator[None]:
    if not name:
        yield
        return
    with ExitStack() as stack:
        for where, attribute, make in TABLE.get(name) or _rewrites((CONDITIONS | PRECAUTIONS)[name]):
            stack.enter_context(patch.object(where, attribute, make(where.__dict__[attribute])))
        yield


def _rewrites(fields: tuple[Any, ...]) -> list[tuple[Any, str, Callable[[Any], Any]]]:
    return [_rewritten(*fields[at : at + 4]) for at in range(0, len(fields), 4)]


def _rewritten(where: Any, attribute: str, right: str, wrong: str) -> tuple[Any, str, Callable[[Any], Any]]:
    def make(original: Any) -> Any:
        function = getattr(original, "fget", original)
        source = textwrap.dedent(inspect.getsource(function))
        made = {}
        assert right in source, f"{attribute} has changed, so its defect has to be planted anew"
        exec(source.replace(right, wrong, 1), function.__globals__, made)
        return made[attribute]

    return where, attribute, make


def scenario(name: str) -> str:
    """Return the scenario in which this defect can show."""
    if name == "lease-switched-beside-an-old-member":  # it needs both leases and old members
        return "client"
    if name.startswith(("repair-", "restore-", "large-")):
        return name.partition("-")[0]
    return "hop" if name.startswith("client-") else "raft"


def mutation(name: str, where: Any, attribute: str) -> Callable[[Callable[[Any], Any]], Callable[[Any], Any]]:
    def register(make: Callable[[Any], Any]) -> Callable[[Any], Any]:
        TABLE.setdefault(name, []).append((where, attribute, make))
        return make

    return register


# A large store


@mutation("large-leaf-read-before-it-is-sorted", SortedMap, "_spans")
def _unsorted_spans(right: Any) -> Any:
    return _rewritten(SortedMap, "_spans", "self._sorted(leaf)", "self._keys[leaf]")[2](right)


@mutation("large-block-copied-with-gaps", cold, "_copied")
def _copied_with_gaps(right: Any) -> Any:
    return _rewritten(cold, "_copied", " or [record.number for record in records] != list(numbers)", "")[2](
        right
    )


# Repair and restore


@mutation("repair-keeps-its-term", Repairer, "_enter_term")
def _term_kept(right: Any) -> Any:
    return lambda self, term: None


@mutation("restore-begins-without-all-members", RaftLog, "is_pristine")
def _restored_log_counts(right: Any) -> Any:
    return property(lambda self: right.fget(self) and self.last_index < RESTORED_INDEX)


# The stock package's


@mutation("B1-snapshot-piece-commits", Installer, "on_chunk")
def _b1(right: Any) -> Any:
    def on_chunk(self: Installer, peer: int, message: Any) -> None:
        core = self._core
        if message["term"] >= core.term:
            core._raft._SyncObj__raftCommitIndex = max(
                core.commit, min(message["index"], core.log.last_index)
            )
            core.log.commit = core.commit
        right(self, peer, message)

    return on_chunk


@mutation("B2-append-drops-all-behind", adapter, "trim_append")
def _b2(right: Any) -> Any:
    def trim_append(message: Any, log: RaftLog) -> Any:
        if message["prevLogIdx"] < log.base_index:
            return right(message, log)
        return safety.Append(message, None)

    return trim_append


@mutation("B3-acknowledgement-without-term", Core, "_receive_acknowledgement")
def _b3(right: Any) -> Any:
    def receive(self: Core, peer: int, message: Any) -> None:
        index = min(message["next_node_idx"], self.log.last_index + 1)
        right(self, peer, {**message, "term": self.term, "next_node_idx": index})

    return receive


@mutation("B4-snapshot-clears-the-log-at-start", sim_member, "open_storage")
def _b4(right: Any) -> Any:
    def open_storage(*arguments: Any) -> Any:
        storage = right(*arguments)
        if storage.snapshot_index > storage.log.base_index:
            log = storage.log
            index = storage.snapshot_index
            log.commit = index
            log.reset(index, log.term_at(index))
            log.sync()
        return storage

    return open_storage


@mutation("B5-snapshots-share-a-file-aside", sim_disk.SimDisk, "create")
def _b5(right: Any) -> Any:
    def create(self: Any, path: Any, reserve_bytes: int = 0) -> Any:
        before = self._names.get(str(path))
        file = right(self, path, reserve_bytes)
        if str(path).endswith(".tmp") and before is not None and "/snap/" in str(path):
            file._content.data += before.data
        return file

    return create


@mutation("B5-snapshots-share-a-file-aside", SnapshotStore, "__init__")
def _b5_kept(right: Any) -> Any:
    def init(self: Any, disk: Any, directory: Any) -> None:
        with patch.object(disk, "remove", lambda path: None):
            right(self, disk, directory)

    return init


@mutation("B5-remains-of-snapshots-stay", SnapshotStore, "__init__")
def _b5b(right: Any) -> Any:
    """The unfinished file of an earlier process is taken for a finished one."""

    def init(self: Any, disk: Any, directory: Any) -> None:
        for name in disk.list(directory):
            if name.endswith(".tmp"):
                disk.rename(directory / name, (directory / name).with_suffix(".snap"))
        right(self, disk, directory)

    return init


@mutation("B6-compaction-in-place", RaftLog, "compact")
def _b6(right: Any) -> Any:
    def compact(self: RaftLog, index: int) -> Any:
        """Clears the last segment's file and writes the entries again; the next sync makes them durable."""
        forgotten = right(self, index)
        wal = self.wal
        disk = self.wal._disk
        segment = wal._segments[-1]
        disk.truncate(segment.path, 0)
        first = self.entries[0]
        opening = wal._opening_records()
        opening[-1] = Record(Kind.START, _pair(first[1], first[2]))
        entries = [Record(Kind.ENTRY, _pair(i, t) + data) for data, i, t in self.entries[1:]]
        written = [
            record
            for record in wal._pending
            if record.kind is not Kind.ENTRY and record.kind is not Kind.TRUNCATE
        ]
        wal._pending = []
        records = [*opening, *entries, *written]
        wal._file.write(pack_header(segment.number) + pack_batch(wal._batch, records))
        wal._batch += 1
        return forgotten

    return compact


def _pair(index: int, term: int) -> bytes:
    return index.to_bytes(8, "little") + term.to_bytes(8, "little")


@mutation("B7-callback-error-applies-again", Applier, "_apply_entry")
def _b7(right: Any) -> Any:
    def apply_entry(self: Applier, index: int, data: bytes) -> None:
        """Every so often a client's callback raises, and the entry is applied again on that member."""
        right(self, index, data)
        if data[0] == applier.Kind.COMMANDS:
            groups = applier.unpack_commands(data)
            if any(
                group.session == self._proposals.session and group.numbers[0] % 16 == 0 for group in groups
            ):
                machine: Any = self._machine
                commands = [command for group in groups for command in group.commands]
                type(machine).apply(machine, index, commands)

    return apply_entry


# Raft: elections


@mutation("vote-forgotten-at-restart", Wal, "set_hard_state")
def _forgotten_vote(right: Any) -> Any:
    return lambda self, term, vote: right(self, term, None)


@mutation("term-not-written", Wal, "set_hard_state")
def _term_not_written(right: Any) -> Any:
    return lambda self, term, vote: None


@mutation("vote-whatever-the-log", Core, "receive")
def _vote_for_all(right: Any) -> Any:
    def receive(self: Core, peer: int, message: Any) -> None:
        if message["type"] == "request_vote":
            message = {
                **message,
                "last_log_term": self.log.entries[-1][2],
                "last_log_index": self.log.last_index,
            }
        right(self, peer, message)

    return receive


@mutation("vote-whatever-the-log", Candidacy, "_log_end")
def _pre_vote_for_all(right: Any) -> Any:
    return lambda self: (0, 0)


@mutation("pre-vote-ignored", Candidacy, "_ask")
def _no_pre_vote(right: Any) -> Any:
    return lambda self, now: self._core.campaign()


@mutation("votes-counted-twice", Core, "receive")
def _votes_twice(right: Any) -> Any:
    def receive(self: Core, peer: int, message: Any) -> None:
        if message["type"] == "response_vote":
            self._votes.discard(peer)
        right(self, peer, message)

    return receive


# Raft: replication and commit


def _commit_by(core: Core, quorum: Callable[[int], int], own_term_only: bool) -> None:
    voters = core._raft._SyncObj__otherNodes
    for index in range(core.commit + 1, core.log.last_index + 1):
        count = 1 + sum(core._raft._SyncObj__raftMatchIndex[node] >= index for node in voters)
        if count >= quorum(len(voters) + 1) and (not own_term_only or core.log.term_at(index) == core.term):
            core._raft._SyncObj__raftCommitIndex = index
            core.log.set_commit(index)


@mutation("wrong-quorum", Core, "tick")
def _wrong_quorum(right: Any) -> Any:
    def tick(self: Core, may_campaign: bool) -> None:
        right(self, may_campaign)
        if self.is_leader:
            _commit_by(self, lambda voters: voters // 2, own_term_only=True)

    return tick


@mutation("commit-of-an-earlier-term", Core, "tick")
def _earlier_term(right: Any) -> Any:
    def tick(self: Core, may_campaign: bool) -> None:
        right(self, may_campaign)
        if self.is_leader:
            _commit_by(self, lambda voters: voters // 2 + 1, own_term_only=False)

    return tick


@mutation("stale-acknowledgement-confirms-reads", Replica, "_on_acknowledgement")
def _stale_read_ack(right: Any) -> Any:
    def on_acknowledgement(self: Replica, peer: int, message: Any) -> None:
        right(self, peer, message)
        if self.core.is_leader:
            self.requests.rounds.acknowledge(peer, self.requests.rounds.number)

    return on_acknowledgement


@mutation("snapshot-over-a-newer-log", Installer, "_known")
def _snapshot_unchecked(right: Any) -> Any:
    return lambda self, index, index_term: False


@mutation("overlapping-member-changes", Requests, "_must_wait")
def _overlapping(right: Any) -> Any:
    return lambda self, change, membership, connected: False


@mutation("learner-counts-for-commit", Core, "set_members")
def _learner_counts(right: Any) -> Any:
    def set_members(self: Core, other_voters: Any, learners: Any) -> None:
        right(self, other_voters, learners)
        if self._raft._SyncObj__readonlyNodes:
            nodes = sorted(self._raft._SyncObj__otherNodes, key=lambda node: node.id)
            self._raft._SyncObj__otherNodes = {*nodes[1:], *self._raft._SyncObj__readonlyNodes}

    return set_members


# Who may speak


@mutation("emptied-member-counts", Greeter, "verdict_on")
def _emptied_counts(right: Any) -> Any:
    """Members are known by their ids alone."""

    def mutated(self: Greeter, hello: Any) -> Verdict:
        verdict: Verdict = right(self, hello)
        return Verdict.KNOWN if verdict is Verdict.FORGOTTEN else verdict

    return mutated


@mutation("emptied-member-counts", Greeter, "takes_part")
def _emptied_takes_part(right: Any) -> Any:
    return property(lambda self: True)


@mutation("emptied-member-counts", Greeter, "adopt")
def _emptied_is_not_told(right: Any) -> Any:
    def adopt(self: Greeter, membership: Any) -> None:
        expelled = self.on_expelled
        self.on_expelled = lambda _: None
        right(self, membership)
        self.on_expelled = expelled

    return adopt


@mutation("removed-member-runs-on", Greeter, "told")
def _removed_runs_on(right: Any) -> Any:
    """Nobody tells it; it ends only if its own log says so."""
    return lambda self, peer, verdict, *rest: (
        None if verdict is Verdict.REMOVED else right(self, peer, verdict, *rest)
    )


# Storage


@mutation("fsync-dropped", sim_disk.SimFile, "sync")
def _no_fsync(right: Any) -> Any:
    return lambda self: None if len(self._content.data) > 200 else right(self)


@mutation("acknowledged-before-the-sync", Replica, "step")
def _ack_before_sync(right: Any) -> Any:
    def step(self: Replica) -> None:
        right(self)
        self.outbox.flush()

    return step


@mutation("torn-tail-not-cut", sim_disk.SimDisk, "truncate")
def _not_cut(right: Any) -> Any:
    return lambda self, path, size_bytes: None


@mutation("directory-not-synced", sim_disk.SimDisk, "sync_dir")
def _no_sync_dir(right: Any) -> Any:
    return lambda self, path: right(self, path) if "/wal" in str(path) and not self._synced_names else None


@mutation("lost-end-taken-for-a-torn-one", watermark, "check_end")
def _lost_end_unnoticed(right: Any) -> Any:
    return lambda path, found, mark, boot_id: None


@mutation("damaged-member-votes-by-what-is-left", watermark, "check_end")
def _no_floor(right: Any) -> Any:
    def check_end(*arguments: Any) -> Any:
        lost = right(*arguments)
        return lost and lost._replace(floor=watermark.NOWHERE)

    return check_end


@mutation("leader-never-goes-below-the-match", Core, "_receive_acknowledgement")
def _match_stays(right: Any) -> Any:
    def receive(self: Core, peer: int, message: Any) -> None:
        if message["reset"] and self.is_leader:
            message = {**message, "next_node_idx": max(message["next_node_idx"], self.match(peer) + 1)}
        right(self, peer, message)

    return receive


# Requests


@mutation("read-without-a-quorum", Rounds, "settle")
def _read_alone(right: Any) -> Any:
    return lambda self, other_voters, quorum: right(self, other_voters, 1)


@mutation("read-before-it-is-applied", Reads, "confirm")
def _read_unapplied(right: Any) -> Any:
    return lambda self, number, index: right(self, number, 0)


@mutation("read-before-the-term-began", Requests, "read")
def _read_before_noop(right: Any) -> Any:
    def read(self: Requests, now: float, leader_connected: bool, early_commit: int) -> bool:
        if self._core.is_leader and self._core.commit < self._core.noop_index:
            number = self.reads.ask(now)
            if number is not None:
                self._confirm_with_round(number)
            begun = self.rounds.begin(self._core.commit)
            self.rounds.settle(self._electorate.others, self._electorate.quorum)
            return begun
        return bool(right(self, now, leader_connected, early_commit))

    return read


@mutation("read-ignores-early-commit", Requests, "read")
def _read_without_early_commit(right: Any) -> Any:
    return lambda self, now, leader_connected, early_commit: right(self, now, leader_connected, 0)


@mutation("early-commit-before-the-sync", Replica, "step")
def _early_commit_before_sync(right: Any) -> Any:
    def step(self: Replica) -> None:
        right(self)
        if self.core.is_leader and self._electorate.quorum == 2 and self.requests.has_settled_members:
            self._replication.send_early_commits(self.requests.rounds.number, self.core.log.last_index)
            self.outbox.flush_early()

    return step


@mutation("early-commit-among-five", Replica, "_count_own_disk")
def _early_commit_among_five(right: Any) -> Any:
    def count(self: Replica) -> None:
        right(self)
        if self.requests.has_settled_members:
            self._replication.send_early_commits(self.requests.rounds.number, self.core.log.synced_index)

    return count


@mutation("duplicate-proposal-applied-twice", Requests, "_taken")
def _duplicate(right: Any) -> Any:
    return lambda self, peer, message: 0


@mutation("proposed-again-in-a-later-term", Proposals, "send_again")
def _again(right: Any) -> Any:
    def send_again(self: Proposals, term: int) -> None:
        for proposal in reversed(self._pop_sent(lambda _: True)):
            proposal.sent_term = None
            self._queued.appendleft(proposal)

    return send_again


@mutation("proposal-queued-twice", Proposals, "send_again")
def _resent_through_the_queue(right: Any) -> Any:
    """What is to be resent enters the queue, where the next term's first entry puts it a second time."""
    return lambda self, term: self._queued.extendleft(
        reversed([proposal for proposal in self._sent.values() if proposal.sent_term == term])
    )


@mutation("proposal-queued-twice", Proposals, "take")
def _taken_from_such_a_queue(right: Any) -> Any:
    """It does no harm if the queue is emptied in between. Copies get past the assertion, to the checker."""

    def take(self: Proposals, term: int) -> Any:
        queued = self._queued
        self._queued = deque()
        self._to_resend.extend(
            sorted({proposal.number for proposal in queued if proposal.sent_term is not None})
        )
        for proposal in queued:
            if any(proposal is queued for queued in self._queued):
                self._queued.append(replace(proposal, done=lambda result, error: None))
            elif proposal.sent_term is None:
                self._queued.append(proposal)
        return right(self, term)

    return take


@mutation("proposal-queued-twice", Proposals, "_pop_queued")
def _sent_ones_expire_as_sent(right: Any) -> Any:
    def pop_queued(self: Proposals, chosen: Any) -> Any:
        popped = {id(proposal): proposal for proposal in right(self, chosen)}
        return [proposal for proposal in popped.values() if proposal.sent_term is None]

    return pop_queued


@mutation("answered-before-the-commit", Requests, "_append_groups")
def _answer_early(right: Any) -> Any:
    """The leader applies and answers what it appended, as soon as it is appended."""

    def append_groups(self: Requests, groups: Any) -> None:
        right(self, groups)
        core = self._core
        if groups:
            core._raft._SyncObj__raftCommitIndex = core.log.last_index
            core.log.set_commit(core.log.last_index)

    return append_groups


# Leases and watches


@mutation("lease-expired-by-a-follower", LeaseKeeper, "run")
def _follower_expires(right: Any) -> Any:
    """Any member's clock ends a lease, whatever it missed."""

    async def run(self: LeaseKeeper, engine: Any, table: Any) -> None:
        while True:
            await asyncio.sleep(0.5)
            for id in self._clock.expired(self._now()):
                with suppress(RaftError):
                    await engine.propose(c.encode(c.LeaseRevoke(id)))

    return run


@mutation("lease-switched-beside-an-old-member", version_switch, "command_for")
def _leases_switched_early(right: Any) -> Any:
    return lambda capability, engine: (
        c.EnableConditions() if capability is LEASE_STAMPS else right(capability, engine)
    )


@mutation("lease-expiry-ignores-renewals", LeaseTable, "is_due")
def _ignores_renewals(right: Any) -> Any:
    return lambda self, id, renewals: id in self._leases


@mutation("watch-resumed-off-by-one", WatchHub, "create")
def _off_by_one(right: Any) -> Any:
    def create(
        self: WatchHub, stream: Any, spec: Any, start_revision: int, *rest: Any, **options: Any
    ) -> Any:
        return right(
            self, stream, spec, start_revision + 1 if start_revision > 1 else start_revision, *rest, **options
        )

    return create


@mutation("watch-forgotten-by-a-snapshot", WatchHub, "reset")
def _watch_lost(right: Any) -> Any:
    def reset(self: WatchHub, store: Any) -> None:
        self._store = store

    return reset


# The hop from the API server


@mutation("client-repeat-applied-again", SessionTable, "recall")
def _results_not_recalled(right: Any) -> Any:
    def recall(self: SessionTable, *name: int) -> None:
        right(self, *name)

    return recall


@mutation("client-acknowledged-name-applied-again", SessionTable, "_forget")
def _no_floor(right: Any) -> Any:
    def forget(self: SessionTable, session: Any, floor: int) -> None:
        right(self, session, floor)
        session.floor = 0

    return forget


@mutation("client-expired-session-opened-by-a-write", SessionTable, "recall")
def _opened_by_a_write(right: Any) -> Any:
    def recall(self: SessionTable, id: int, *numbers: int) -> Any:
        if id not in self._sessions:
            self.open(id)
        return right(self, id, *numbers)

    return recall


@mutation("client-results-not-in-snapshots", SessionTable, "dump")
def _snapshot_without_results(right: Any) -> Any:
    return lambda self: [replace(session, results={}) for session in right(self)]


@mutation("client-lost-write-called-unavailable", failover._Race, "__init__")
def _no_doubt(right: Any) -> Any:
    """An error of the last attempt is taken for that of the write."""
    return lambda self, owner, attempt, is_write, *times: right(self, owner, attempt, False, *times)


@mutation("client-lost-write-named-anew", Session, "__init__")
def _named_anew(right: Any) -> Any:
    def init(self: Session, endpoints: Any, open: Any, send: Any, is_wanted: bool) -> None:
        async def send_or_expire(call: bytes) -> Any:
            try:
                return await send(call)
            except OutcomeUnknown as error:
                raise SessionExpired(error.message) from error

        right(self, endpoints, open, send_or_expire, is_wanted)

    return init


@mutation("client-switched-on-beside-an-old-member", named_writes, "_switch_on")
def _switched_on_early(right: Any) -> Any:
    return lambda service: service.propose(c.SetVersion(LATEST_VERSION))


@mutation("client-lost-attempt-not-fenced-off", Fence, "_fenced")
def _not_fenced(right: Any) -> Any:
    def fenced(self: Fence, txn: Any, moved_at: int) -> Any:
        return (
            replace(right(self, txn, moved_at), compares=txn.compares)
            if moved_at >= 0
            else right(self, txn, moved_at)
        )

    return fenced


@mutation("client-history-not-searched", Fence, "_find")
def _only_the_present(right: Any) -> Any:
    return lambda self, txn, since, until: right(self, txn, max(since, until - 2), until)


@mutation("client-stays-with-a-silent-member", failover._Race, "_next_at")
def _never_resent(right: Any) -> Any:
    return lambda self: math.inf if self._open else right(self)
