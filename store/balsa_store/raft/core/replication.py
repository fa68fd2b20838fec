"""Sends the leader's log: pipelined appends within a window per follower, and snapshots to those too far behind.

Entries go out as they are appended, without waiting for acknowledgements, until `window_bytes` are on the way to
that follower; then it gets heartbeats, which also find out what was lost. A follower whose next entry is compacted
gets the newest snapshot's file in pieces, a few on the way at once, each acknowledged; while it loads, heartbeats
keep it from standing for election and its answers keep counting for check-quorum and read rounds.

In a burst of writes, a message that nobody waits for costs as much as one that is needed. So a follower gets such
messages once in `HOLD_S` only: the news of a commit, which otherwise travels with the next entries; and, if it is
beyond the majority, the entries themselves. Those that are furthest make up the majority, so a follower that slows
down is replaced in it within that time. Outside a burst nothing is held back, nor ever from a follower that waits
for an entry which it handed to the leader. In a burst of the leader's own reads, their rounds are held back from a
follower beyond the majority in the same way.

Where two voters are a majority, such a follower need not even wait for its acknowledgement to go there and back. As
soon as the leader has synced the entry, it vouches: it names the entry as committed to that follower alone. A
follower takes a commit index only for entries that it holds from this leader, and applies them only after its own
sync, and then the entry is on two disks. So reads have to wait for what is vouched for, as for what is committed.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Container, Mapping
from dataclasses import dataclass, field

from balsa_store.raft.codec import Message
from balsa_store.raft.config import Limits
from balsa_store.raft.core.adapter import Core, Send
from balsa_store.raft.core.compaction import Compaction
from balsa_store.raft.core.election import Electorate
from balsa_store.raft.storage.disk import Reader

SNAPSHOT_RETRY_S = 2.0
"""A snapshot whose pieces nobody acknowledges for so long begins again."""

BURST_S = 0.2
"""`Limits.burst_turns` turns with new entries, or with a new read round, within this time are a burst."""
HOLD_S = 0.015
_NEVER = math.inf


@dataclass(slots=True)
class _Outgoing:
    """A snapshot on its way to one follower."""

    index: int
    index_term: int
    reader: Reader
    sent: int = 0
    acknowledged: int = 0
    heard_at: float = 0.0
    finished: bool = False


@dataclass(slots=True)
class _Progress:
    """What is on the way to one follower."""

    window: deque[tuple[int, int]] = field(default_factory=deque)  # (last index, bytes) of each message
    window_bytes: int = 0
    commit_sent: int = 0
    held_until: float = -_NEVER
    round_sent: int = 0
    round_acknowledged: int = 0
    round_held_until: float = -_NEVER
    snapshot: _Outgoing | None = None

    def sent(self, last_index: int, size: int) -> None:
        self.window.append((last_index, size))
        self.window_bytes += size

    def acknowledged(self, index: int) -> None:
        while self.window and self.window[0][0] <= index:
            self.window_bytes -= self.window.popleft()[1]

    def clear(self) -> None:
        self.window.clear()
        self.window_bytes = self.commit_sent = 0


class _Burst:
    """Tells whether a counter has lately changed often."""

    def __init__(self, changes: int) -> None:
        self._counter = 0
        self._changed_at = deque([-_NEVER], maxlen=changes)

    def hold_s(self, counter: int, now: float) -> float:
        """Note the counter's value, and return how long a message that nobody waits for is held back."""
        if counter != self._counter:
            self._counter = counter
            self._changed_at.append(now)
        return HOLD_S if now - self._changed_at[0] < BURST_S else 0.0


class Replication:
    def __init__(
        self,
        core: Core,
        electorate: Electorate,
        compaction: Compaction,
        limits: Limits,
        send: Send,
        awaited: Mapping[int, int],
    ) -> None:
        self.due_at = _NEVER
        """When something that is held back has to be sent."""
        self.vouched = 0
        """The last entry of this leadership that a follower may know to be committed before the leader does."""
        self._electorate = electorate
        self._awaited = awaited  # follower → the last entry that it waits for
        self._core = core
        self._compaction = compaction
        self._limits = limits
        self._send = send
        self._progress: dict[int, _Progress] = {}
        self._writes = _Burst(limits.burst_turns)
        self._reads = _Burst(limits.burst_turns)

    def reset(self, peer: int | None = None) -> None:
        """Drop the replication progress and any snapshot transfer of one follower, whose connection has closed, or
        with None of all, after a change of leadership.
        """
        if peer is None:
            self.vouched = 0
        for follower in list(self._progress) if peer is None else [peer]:
            progress = self._progress.pop(follower, None)
            if progress is not None and progress.snapshot is not None:
                progress.snapshot.reader.close()

    def acknowledged(self, peer: int, message: Message) -> None:
        """Free the part of a follower's replication window that its acknowledgement covers. Call this after
        the Raft core has handled it."""
        progress = self._progress.get(peer)
        if progress is None:
            return
        progress.round_acknowledged = message["round"]
        # After a rejection, all that is in flight is sent again, so it no longer fills the window.
        if message["reset"]:
            progress.clear()
        else:
            progress.acknowledged(message["next_node_idx"] - 1)

    def broadcast(
        self, connected: Container[int], read_round: int, everyone: bool, synced: int, now: float
    ) -> None:
        """Send each connected follower the log entries, the commit index and the read round that it lacks. With
        `everyone`, send each of them a message in any case, as a heartbeat.
        """
        core = self._core
        # The commit rule counts the leader's log even before it is synced, which matters for a sole voter.
        commit = min(core.commit, synced)
        shared: Message | None = None
        last_index = core.log.last_index
        hold_s = self._writes.hold_s(last_index, now)
        self.due_at = _NEVER
        for peer in core.peers:
            if peer not in connected:
                continue
            progress = self._progress.get(peer) or self._progress.setdefault(peer, _Progress())
            first = min(max(core.next(peer), 1), last_index + 1)
            must_send = everyone
            if read_round > progress.round_sent:
                must_send = self._offer_round(peer, progress, read_round, now) or everyone
            # The follower's next entry is compacted, so only a snapshot can bring it up to date.
            if first <= core.log.base_index:
                self._offer_snapshot(peer, progress, must_send, read_round)
                continue
            has_entries = first <= last_index and progress.window_bytes < self._limits.window_bytes
            has_news = has_entries or commit > progress.commit_sent
            if not (has_news or must_send):
                continue
            may_wait = not must_send and now < progress.held_until and not self._awaits_commit(peer)
            # In a burst, hold back what delays no commit: a mere commit index, or entries for a spare follower.
            if may_wait and (not has_entries or self._is_spare(peer, connected)):
                self.due_at = min(self.due_at, progress.held_until)
                continue
            if has_entries:
                shared = self._send_entries(peer, first, read_round, commit, shared)
                progress.held_until = now + hold_s
            else:
                shared = self._empty_append(first, read_round, commit, shared)
                self._send(peer, shared)
            progress.commit_sent = max(progress.commit_sent, commit)

    def vouch(self, read_round: int, synced: int) -> None:
        """Tell each follower that waits for its own proposal that the entry is committed, once the leader has
        synced it and before the follower's acknowledgement arrives.

        Call this only if two voters are a majority, this leader has committed an entry of its own, and no
        membership change is under way.
        """
        core = self._core
        for peer, index in self._awaited.items():
            progress = self._progress.get(peer)
            if progress is None or peer not in self._electorate.voters:
                continue
            # The entry is news to the follower, is on the leader's disk, and has been sent before this message.
            if max(progress.commit_sent, core.commit) < index <= synced and index < core.next(peer):
                progress.commit_sent = index
                self.vouched = max(self.vouched, index)
                self._send(peer, self._append_message(index + 1, (), read_round, index))

    def index_known_to(self, peer: int) -> int | None:
        """Return the read index if this follower has already been sent a commit index that high, else None."""
        index = max(self._core.commit, self.vouched)
        progress = self._progress.get(peer)
        return index if progress is not None and progress.commit_sent >= index else None

    def _offer_round(self, peer: int, progress: _Progress, read_round: int, now: float) -> bool:
        """Return whether a follower must be sent a new read round now. Otherwise note when it is due."""
        if now < progress.round_held_until and self._is_spare_for_rounds(peer):
            self.due_at = min(self.due_at, progress.round_held_until)
            return False
        progress.round_sent = read_round
        progress.round_held_until = now + self._reads.hold_s(read_round, now)
        return True

    def _is_spare_for_rounds(self, peer: int) -> bool:
        """Tell whether a majority can be reached from voters that have acknowledged a later read round than this
        follower, or the same one and have a lower id."""
        own = (self._progress[peer].round_acknowledged, -peer)
        better = 0
        for voter in self._electorate.others:
            progress = self._progress.get(voter)
            better += progress is not None and (progress.round_acknowledged, -voter) > own
        return better + 1 >= self._electorate.quorum

    def _is_spare(self, peer: int, connected: Container[int]) -> bool:
        """Tell whether a majority can be reached without this follower, from connected voters that rank higher.

        Among equals the one with the lower id ranks higher, since it is the first to stand for election.
        """
        own = self._peer_priority(peer)
        better = [
            voter
            for voter in self._electorate.others
            if voter != peer and voter in connected and self._peer_priority(voter) > own
        ]
        return len(better) + 1 >= self._electorate.quorum

    def _peer_priority(self, peer: int) -> tuple[bool, int, int]:
        return self._awaits_commit(peer), self._core.match(peer), -peer

    def _awaits_commit(self, peer: int) -> bool:
        progress = self._progress.get(peer)
        return progress is not None and self._awaited.get(peer, 0) > progress.commit_sent

    def _send_entries(
        self, peer: int, first: int, read_round: int, commit: int, shared: Message | None
    ) -> Message | None:
        """Send a follower as many entries as its window allows, and return the last message."""
        progress = self._progress[peer]
        while first <= self._core.log.last_index and progress.window_bytes < self._limits.window_bytes:
            shared = self._append(first, read_round, commit, shared)
            first = shared["entries"][-1][1] + 1
            progress.sent(first - 1, sum([len(entry[0]) for entry in shared["entries"]]))
            self._send(peer, shared)
        self._core.set_next(peer, first)
        return shared

    def _append(self, first: int, read_round: int, commit: int, shared: Message | None) -> Message:
        """Build an AppendEntries message from index `first` on.
        Followers at the same index share one, which is encoded once."""
        if shared is not None and shared["entries"] and shared["prevLogIdx"] == first - 1:
            return shared
        entries = tuple(self._core.log.batch(first, self._limits.append_bytes))
        return self._append_message(first, entries, read_round, commit)

    def _empty_append(self, first: int, read_round: int, commit: int, shared: Message | None) -> Message:
        if shared is not None and not shared["entries"] and shared["prevLogIdx"] == first - 1:
            return shared
        return self._append_message(first, (), read_round, commit)

    def _append_message(
        self, first: int, entries: tuple[tuple[bytes, int, int], ...], read_round: int, commit: int
    ) -> Message:
        return {
            "type": "append_entries",
            "term": self._core.term,
            "round": read_round,
            "commit_index": commit,
            "prevLogIdx": first - 1,
            "prevLogTerm": self._core.log.term_at(first - 1),
            "entries": entries,
        }

    # Snapshots

    def _offer_snapshot(self, peer: int, progress: _Progress, heartbeat: bool, read_round: int) -> None:
        if progress.snapshot is None:
            progress.clear()
            snapshot = self._compaction.for_follower(peer)
            if snapshot is not None:
                meta, reader = snapshot
                progress.snapshot = _Outgoing(meta.index, meta.term, reader)
                self._send_snapshot_chunks(peer, progress.snapshot)
        # Heartbeats keep the follower from standing for election while it receives and loads the snapshot.
        if heartbeat:
            self._send(peer, self._append_message(self._core.log.base_index + 1, (), read_round, 0))

    def snapshot_reply(self, peer: int, message: Message, now: float) -> None:
        """Send more of a snapshot after a follower confirms an offset. Offset 0 says that the file was damaged."""
        progress = self._progress.get(peer)
        if progress is None or progress.snapshot is None:
            return
        if progress.snapshot.index != message["index"]:  # a late reply about an earlier snapshot
            return
        outgoing = progress.snapshot
        outgoing.heard_at = now
        if message["offset"] == 0:
            outgoing.reader.close()
            progress.snapshot = None
            self._compaction.damaged(outgoing.index, "a follower cannot read it")
        elif message["offset"] > outgoing.acknowledged:
            outgoing.acknowledged = message["offset"]
            self._send_snapshot_chunks(peer, outgoing)

    def snapshot_done(self, peer: int) -> None:
        """End the transfer of a snapshot once the follower can be served from the log again."""
        progress = self._progress.get(peer)
        if progress is None or progress.snapshot is None:
            return
        if self._core.next(peer) > self._core.log.base_index:
            progress.snapshot.reader.close()
            progress.snapshot = None

    def check_snapshots(self, now: float) -> None:
        for peer, progress in self._progress.items():
            outgoing = progress.snapshot
            if outgoing is None:
                continue
            if outgoing.heard_at == 0.0:
                outgoing.heard_at = now
            elif now - outgoing.heard_at > SNAPSHOT_RETRY_S and peer in self._core.peers:
                outgoing.reader.close()
                progress.snapshot = None  # the next broadcast begins again, with the newest

    def _send_snapshot_chunks(self, peer: int, outgoing: _Outgoing) -> None:
        size = self._limits.snapshot_chunk_bytes
        while (
            not outgoing.finished
            and outgoing.sent - outgoing.acknowledged < size * self._limits.snapshot_window
        ):
            data = outgoing.reader.read(size)
            outgoing.finished = len(data) < size
            self._send(
                peer,
                {
                    "type": "snapshot_chunk",
                    "term": self._core.term,
                    "index": outgoing.index,
                    "index_term": outgoing.index_term,
                    "offset": outgoing.sent,
                    "data": data,
                    "last": outgoing.finished,
                },
            )
            outgoing.sent += len(data)
