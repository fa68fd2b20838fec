"""What must hold at every step, whatever fails (Raft, figure 3), and what a member's word is worth.

    election safety         at most one leader per term
    log matching            an index and a term name one entry, and one entry before it
    leader completeness     a leader's log holds all that was committed in earlier terms
    state machine safety    all members apply the same commands at an index, and come to the same state
    quorum                  what a leader commits is on the disks of a majority of voters
    reads                   are answered from a state that has all that was committed when they were asked
    catching up             a follower and its leader do not refuse and resend without end
    at most once            nothing is committed more often than it was submitted and not refused
    promises                a vote is given once per term; what was said in a vote or an acknowledgement is
                            still known after a restart; who lost its disk gives no word any more
    damage                  who lost synced entries supports no candidate that lacks them, itself included

The last two are checked from outside: from the messages that left, and from what is read back from the disk.
"""

import os
from collections import Counter, defaultdict
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any
from zlib import crc32

from balsa_store.mvcc.messages import Record
from balsa_store.mvcc.slices import finished
from balsa_store.raft.codec import Message
from balsa_store.raft.membership import Operation
from balsa_store.raft.storage.entry import Kind, unpack_change, unpack_commands
from balsa_store.raft.storage.watermark import NOWHERE, Position

if TYPE_CHECKING:
    from tests.sim.store.member import SimMember

MAX_RECORDS_PER_ENTRY = 100_000
MAX_REFUSALS = 500
"""In a row: more than the operations of a whole run and the heartbeats of its longest fault."""
PROMISES = os.environ.get("SIM_PROMISES", "1") == "1"
"""Without them, only what clients and the logs show counts: to see how much the rest finds alone."""


class Violation(Exception):
    """The text says which invariant, and where."""


class Ledger:
    """Counts proposals by their content, not by the names that the engine gives them: one that is applied twice
    has two names."""

    def __init__(self) -> None:
        self._open: Counter[bytes] = Counter()

    def submitted(self, what: bytes) -> None:
        self._open[what] += 1

    def refused(self, what: bytes) -> None:
        """Its caller was told that it will never be applied."""
        self._close(what, "a proposal is refused after it was committed")

    def committed(self, index: int, data: bytes) -> None:
        """Call once for each entry."""
        proposals = []
        if data[0] == Kind.COMMANDS:
            proposals = [command for group in unpack_commands(data) for command in group.commands]
        elif data[0] == Kind.CHANGE and (change := unpack_change(data)[2]).operation is not Operation.REFUSE:
            proposals = [change.pack()]
        for proposal in proposals:
            self._close(proposal, f"entry {index} holds a proposal that was committed or refused before")

    def _close(self, what: bytes, otherwise: str) -> None:
        self._open[what] -= 1
        if self._open[what] < 0:
            raise Violation(f"at most once: {otherwise}: {what!r}")


class Invariants:
    def __init__(self) -> None:
        self.leaders: dict[int, str] = {}
        self.events: list[Record] = []  # every change, in order: what watches are checked against
        self._entries: dict[tuple[int, int], tuple[int, int]] = {}  # index, term → crc, term before
        self._committed: dict[int, tuple[int, int]] = {}  # index → term, crc
        self._commits: list[tuple[int, int]] = []  # (term in which it was noticed, index), both rising
        self._applied: dict[int, tuple[int, int, int]] = {}  # index → crc of commands, revision, hash after
        self._votes: dict[tuple[str, int], str] = {}
        self._promises: dict[str, _Promises] = defaultdict(_Promises)
        self._seen: dict[str, _Seen] = {}
        self._forgetful: set[str] = set()
        self.ledger = Ledger()
        self._owed: dict[
            str, Position
        ] = {}  # the synced end of a damaged log, until it is as up to date again
        self._candidates: dict[
            tuple[str, int], Position
        ] = {}  # the log's end with which each stood in a term

    def fail(self, what: str) -> None:
        raise Violation(what)

    # A member's life

    def booted(self, member: SimMember) -> None:
        log = member.storage.log
        if member.name in self._owed:  # from here on that stands for the entries which it acknowledged
            self._promises[member.name].index = 0
        if PROMISES:
            self._check_memory(member)
        self._seen[member.name] = _Seen(log.base_index, member.storage.applied)
        append = log.append
        truncate = log.truncate
        apply = member.machine.start
        promises = self._promises[member.name]

        def checked_append(entry: tuple[bytes, int, int]) -> None:
            before = log.entries[-1][2]
            append(entry)
            self._appended(member.name, entry, before)

        def noted_truncate(index: int) -> None:
            truncate(index)
            if promises.index >= index:
                promises.index = log.entries[-1][1]
                promises.index_term = log.entries[-1][2]

        def checked_apply(index: int, commands: Sequence[bytes]) -> Sequence[Any]:
            before = member.machine.store.revision
            results = apply(index, commands)
            results = results if isinstance(results, list) else finished(results)
            self._applied_entry(member, index, commands, before)
            return results

        log.append = checked_append  # type: ignore[method-assign]
        log.truncate = noted_truncate  # type: ignore[method-assign]
        member.machine.start = checked_apply  # type: ignore[method-assign]

    def died(self, member: SimMember) -> None:
        """Entries that were neither synced nor sent never were: those of one that is a quorum by itself."""
        log = member.storage.log
        if member.replica.membership.voters == {member.id}:
            for _, index, term in log.entries[1:]:
                if index > log.synced_index:
                    self._entries.pop((index, term), None)

    def lost_disk(self, member: SimMember) -> None:
        self._forgetful.add(member.name)
        self._promises.pop(member.name, None)

    def log_damaged(self, member: SimMember) -> None:
        log = member.storage.log
        synced = (log.term_at(log.synced_index) or 0, log.synced_index)
        self._owed[member.name] = max(synced, self._owed.get(member.name, NOWHERE))

    @property
    def owes_entries(self) -> bool:
        """Tell whether a member's log is less up to date than before it was damaged."""
        return bool(self._owed)

    def installed(self, member: SimMember) -> None:
        promises = self._promises[member.name]
        log = member.storage.log
        if promises.index > log.last_index:
            promises.index = log.last_index
            promises.index_term = log.entries[-1][2]

    def turned(self, member: SimMember) -> None:
        core = member.replica.core
        seen = self._seen[member.name]
        if member.name in self._owed and not core.log.wal.dirty and core.log.end >= self._owed[member.name]:
            del self._owed[member.name]
        led = core.is_leader and seen.led_term == core.term  # in the turn before already
        if core.is_leader and not led:
            seen.led_term = core.term
            self._elected(member)
        commit = core.commit
        if not core.is_leader:  # an early commit becomes true with this member's own sync
            commit = min(commit, max(seen.commit, member.storage.log.synced_index))
        if commit != seen.commit:
            if commit < seen.commit:
                self.fail(f"{member.name}: the commit index fell from {seen.commit} to {commit}")
            self._committed_up_to(member, seen.commit, commit, led)
            seen.commit = commit

    # Invariants

    def _elected(self, member: SimMember) -> None:
        term = member.replica.core.term
        log = member.storage.log
        if self.leaders.setdefault(term, member.name) != member.name:
            self.fail(f"election safety: {self.leaders[term]} and {member.name} lead in term {term}")
        voters = member.replica.membership.voters
        votes = 1 + sum(
            term_voted == term and whom == member.name for (_, term_voted), whom in self._votes.items()
        )
        if votes <= len(voters) // 2:
            self.fail(f"election: {member.name} leads in term {term} by {votes} of {len(voters)} votes")
        index = max((index for noticed, index in self._commits if noticed < term), default=0)
        if index > log.base_index and log.term_at(index) != self._committed[index][0]:
            self.fail(
                f"leader completeness: {member.name} leads in term {term} without entry {index}, "
                f"which was committed before"
            )

    def _appended(self, name: str, entry: tuple[bytes, int, int], before: int) -> None:
        data, index, term = entry
        found = (crc32(data), before)
        if self._entries.setdefault((index, term), found) != found:
            self.fail(f"log matching: {name} has another entry {index} of term {term}")

    def _committed_up_to(self, member: SimMember, before: int, commit: int, led: bool) -> None:
        log = member.storage.log
        for index in range(max(before, log.base_index) + 1, commit + 1):
            data, _, term = log.entry(index)
            found = (term, crc32(data))
            if index not in self._committed:
                self.ledger.committed(index, data)
            if self._committed.setdefault(index, found) != found:
                self.fail(f"state machine safety: {member.name} commits another entry {index}")
        if led:
            self._check_quorum(member, commit)
        if commit > self.highest_commit and commit in self._committed:
            self._commits.append((member.replica.core.term, commit))

    @property
    def highest_commit(self) -> int:
        """The furthest commit index that any member knows."""
        return self._commits[-1][1] if self._commits else 0

    def _check_quorum(self, leader: SimMember, commit: int) -> None:
        members = leader.cluster.members
        name_of = leader.cluster.name_of
        term = leader.storage.log.term_at(commit)
        voters = sorted(leader.replica.membership.voters)
        names = [name_of[voter] for voter in voters if name_of.get(voter) in members]
        excused = self._forgetful | {name for name, owed in self._owed.items() if owed >= (term or 0, commit)}
        logs = [members[name].storage.log for name in names if name not in excused]
        acknowledged = len(excused & {name_of.get(voter) for voter in voters})  # before it lost the entry
        holding = acknowledged + sum(
            log.base_index >= commit or (log.synced_index >= commit and log.term_at(commit) == term)
            for log in logs
        )
        if term != leader.replica.core.term:
            self.fail(
                f"commit rule: {leader.name} commits entry {commit} of term {term} by counting (§5.4.2)"
            )
        if holding <= len(voters) // 2:
            self.fail(
                f"quorum: {leader.name} commits entry {commit}, which {holding} of {len(voters)} voters hold"
            )

    def read_served(self, member: SimMember, floor: int) -> None:
        """A linearizable read that was asked when `floor` was committed is answered from this member's state."""
        applied = member.replica.core.applied
        if applied < floor:
            self.fail(f"stale read: {member.name} answers at entry {applied}; {floor} was committed before")

    def _applied_entry(self, member: SimMember, index: int, commands: Sequence[bytes], before: int) -> None:
        store = member.machine.store
        seen = self._seen[member.name]
        if index <= seen.applied:
            self.fail(f"{member.name} applies entry {index} again")
        seen.applied = index
        found = (crc32(b"".join(commands)), store.revision, store.log.last_hash)
        known = self._applied.get(index)
        if known is None:
            self._applied[index] = found
            if store.revision > before:
                start = store.log.position(before + 1)
                self._changed(store.log.slice(start, MAX_RECORDS_PER_ENTRY))
        elif known != found:
            self.fail(
                f"state machine safety: {member.name} differs at entry {index}: "
                f"(crc, revision, hash) {found}, others {known}"
            )

    def _changed(self, records: Sequence[Record]) -> None:
        for record in records:
            if self.events and record.mod_revision < self.events[-1].mod_revision:
                self.fail(f"revision {record.mod_revision} after {self.events[-1].mod_revision}")
            self.events.append(record.plain())

    # Promises

    def promised(self, member: SimMember, target: str, message: Message) -> None:
        promises = self._promises[member.name]
        term = message["term"]
        if PROMISES and member.name in self._forgetful:
            self.fail(f"{member.name} lost its disk, and answers {target} with a {message['type']}")
        promises.term = max(promises.term, term)
        if message["type"] == "response_vote":
            self._check_support(member, target, term)
            if self._votes.setdefault((member.name, term), target) != target:
                self.fail(
                    f"{member.name} votes for {target} in term {term}, "
                    f"after a vote for {self._votes[member.name, term]}"
                )
        elif not message["success"]:
            promises.refusals += 1
            if promises.refusals > MAX_REFUSALS:
                self.fail(f"catching up: {member.name} has refused {MAX_REFUSALS} appends in a row")
        else:
            promises.refusals = 0
            index = message["next_node_idx"] - 1
            entry_term = member.storage.log.term_at(index)
            if index > promises.index and entry_term is not None:
                promises.index = index
                promises.index_term = entry_term

    def stood(self, member: SimMember, request: Message) -> None:
        self._candidates[member.name, request["term"]] = request["last_log_term"], request["last_log_index"]
        self._check_support(member, member.name, request["term"])

    def _check_support(self, member: SimMember, candidate: str, term: int) -> None:
        owed = self._owed.get(member.name, NOWHERE)
        end = self._candidates[candidate, term]
        if PROMISES and end < owed:
            self.fail(
                f"damage: {member.name} had synced {owed}, and votes for {candidate}, whose log ends at {end}"
            )

    def _check_memory(self, member: SimMember) -> None:
        promises = self._promises[member.name]
        log = member.storage.log
        if log.term < promises.term:
            self.fail(f"{member.name} forgot term {promises.term}: its disk says {log.term}")
        vote = self._votes.get((member.name, log.term))
        if vote is not None and log.vote != member.cluster.members[vote].id:
            self.fail(f"{member.name} forgot its vote for {vote} in term {log.term}")
        if log.entries[0][2] > promises.index_term:  # by a snapshot: others were committed there
            self.installed(member)
        if promises.index > log.base_index and log.term_at(promises.index) != promises.index_term:
            self.fail(
                f"{member.name} forgot entry {promises.index} of term {promises.index_term}, "
                f"which it acknowledged; its log ends at {log.last_index}"
            )


class _Promises:
    """The furthest that a member has committed itself to in its messages."""

    __slots__ = ("index", "index_term", "refusals", "term")

    def __init__(self) -> None:
        self.term = self.index = self.index_term = self.refusals = 0


class _Seen:
    """How far a member's present life was followed."""

    __slots__ = ("applied", "commit", "led_term")

    def __init__(self, commit: int, applied: int) -> None:
        self.commit = commit
        self.applied = applied
        self.led_term = 0
