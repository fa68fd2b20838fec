"""What a member under repair takes from the answers of another, and what it answers itself."""

from dataclasses import replace
from pathlib import Path

import pytest

from balsa_store.raft import offline
from balsa_store.raft.errors import Corrupted
from balsa_store.raft.interface import Member
from balsa_store.raft.membership import Membership
from balsa_store.raft.repair import answers, salvage, scrub
from balsa_store.raft.repair.repairer import Repairer
from balsa_store.raft.storage import watermark
from balsa_store.raft.storage.directory import open_storage
from balsa_store.raft.storage.disk import OsDisk
from balsa_store.raft.storage.record import pack_batch
from balsa_store.raft.storage.snapshot import SnapshotMeta, SnapshotStore
from balsa_store.raft.storage.wal import Wal
from tests.store.raft.repairer_support import DATA, SEGMENT, Damaged
from tests.store.raft.salvage_support import commit as commit_record
from tests.store.raft.salvage_support import entry, vote
from tests.store.raft.simulated import ident

REQUEST = {"type": "repair_request", "last": 6, "snapshot": 0, "offset": 0}


@pytest.fixture
def member():
    return Damaged().damage()


def test_the_one_missing_entry_is_fetched_and_no_snapshot(member):
    assert member.attempt(pieces=[(DATA[5], 5, 1, 1)], offer=6, data=member.snapshot(6))
    assert (member.downloads, member.finish()) == (0, (2, (1, 6), 2))


@pytest.mark.parametrize(("end", "is_whole"), [((2, 5), True), ((1, 4), False)])
def test_another_log_replaces_its_own_only_if_it_is_more_up_to_date(member, end, is_whole):
    assert member.attempt(end, [(b"\1", 5, 2, 1)]) is is_whole
    assert not is_whole or member.finish() == (2, end, 2)


def test_a_log_that_is_ahead_is_asked_for_even_if_the_first_answer_had_no_entry(member):
    steps = member.repairer.attempt()
    reply = {"end_term": 2, "end_index": 8, "snapshot": 0, "pieces": ()}
    assert [steps.send(answer)[1]["last"] for answer in (None, reply, reply)] == [5, 5, 8]
    with pytest.raises(StopIteration):
        steps.send(reply)


@pytest.mark.parametrize(
    ("offer", "downloads", "is_whole"), [(2, 0, False), (3, 0, False), (4, 1, False), (5, 1, True)]
)
def test_only_a_snapshot_that_reaches_the_missing_entry_is_fetched(member, offer, downloads, is_whole):
    assert (member.attempt(offer=offer, data=member.snapshot(offer)), member.downloads) == (
        is_whole,
        downloads,
    )
    assert not is_whole or member.finish() == (5, (1, 6), 5)


@pytest.mark.parametrize("fault", ["damaged", "of another index", "from before it joined"])
def test_a_snapshot_that_is_of_no_use_is_dropped_and_not_fetched_again(member, fault):
    others = Membership({ident("B"): member.members.members[ident("B")]})
    data = {"damaged": member.snapshot(5)[:-1], "of another index": member.snapshot(6)}.get(fault)
    for downloads in (1, 0):
        assert (member.attempt(offer=5, data=data or member.snapshot(5, others)), member.downloads) == (
            False,
            downloads,
        )
    assert member.disk.list(Path("/A/member/fetched")) == []


@pytest.mark.parametrize("later", [None, {"snapshot": 6, "data": b""}], ids=["no answer", "a newer snapshot"])
def test_a_download_that_breaks_off_is_tried_again(member, later):
    assert not member.attempt(offer=5, later=later)
    assert member.attempt(offer=5, data=member.snapshot(5))


def test_only_the_last_snapshot_that_was_fetched_is_kept(member):
    for offer in (4, 5):
        member.attempt(offer=offer, data=member.snapshot(offer))
    assert (member.finish()[0], member.repairer.peers.keys()) == (5, {"B"})


@pytest.mark.parametrize(("asked", "has_data"), [(2, True), (1, False)])
def test_a_member_sends_data_only_of_the_snapshot_that_is_asked_for(asked, has_data):
    storage = Damaged().running.member.storage
    reply = answers.of_running(storage, {"type": "download_request", "snapshot": asked, "offset": 5})
    assert (reply["term"], reply["snapshot"], reply["data"][:3]) == (1, 2, b"SNP" if has_data else b"")


def test_a_repair_reply_has_the_entries_and_names_the_snapshot():
    reply = answers.of_running(Damaged().running.member.storage, REQUEST | {"last": 3})
    assert (reply["snapshot"], reply["data"]) == (2, b"")
    assert reply["pieces"] == ((DATA[3], 3, 1, 1), (DATA[2], 2, 1, 0))


@pytest.mark.parametrize(("term", "promises"), [(1, (2, ident("B"))), (2, (2, ident("B"))), (3, (3, None))])
def test_a_member_enters_the_later_term_of_the_peer_whose_snapshot_it_takes(term, promises):
    member = Damaged()
    member.running.log.set_hard_state(2, ident("B"))
    member.running.log.sync()
    assert member.damage().attempt(offer=5, data=member.snapshot(5), term=term)
    passed_on = member.repairer.answer({"type": "download_request", "snapshot": 5, "offset": 0})
    assert (passed_on["term"], passed_on["snapshot"]) == (promises[0], 5)
    member.repairer.finish()
    log = open_storage(member.config, member.disk).log
    assert (log.term, log.vote) == promises


def test_a_crash_does_not_leave_a_fetched_snapshot_beside_the_old_term(member, monkeypatch):
    def crash(*_):
        raise OSError("killed")

    assert member.attempt(offer=5, data=member.snapshot(5), term=3)
    monkeypatch.setattr(Wal, "rewrite", crash)
    with pytest.raises(OSError, match="killed"):
        member.repairer.finish()
    monkeypatch.undo()
    member.disk.crash()
    member.repairer = Repairer(member.config, member.disk)
    assert member.attempt()
    member.repairer.finish()
    storage = open_storage(member.config, member.disk)
    assert (storage.snapshot_index, storage.log.term) == (5, 3)


def test_a_member_gives_no_entries_until_its_term_is_synced():
    """After a crash, it could lead the same term again and write other entries at the same indexes."""
    storage = Damaged().running.member.storage
    request = REQUEST
    storage.log.set_hard_state(storage.log.term + 1, storage.member_id)
    assert answers.of_running(storage, request) is None
    storage.log.sync()
    assert answers.of_running(storage, request)["pieces"]


def test_an_answer_ends_with_the_entry_that_fills_it(monkeypatch):
    monkeypatch.setattr(answers, "BYTES_AT_ONCE", 2 * len(DATA[2]))
    storage = Damaged().running.member.storage
    assert len(answers.of_running(storage, REQUEST)["pieces"]) == 2


@pytest.mark.parametrize("text", [b"<5>", b"<6>", b"BALSAWAL", b"BALSASNP"])
def test_a_scrub_finds_damage_in_any_file(text):
    member = Damaged()
    storage = member.running.member.storage
    assert len(list(scrub.steps(member.disk, storage))) == 1
    path = storage.snapshots.latest() if text == b"BALSASNP" else SEGMENT
    member.disk.corrupt(path, member.disk.read(path).index(text))
    with pytest.raises(Corrupted):
        list(scrub.steps(member.disk, storage))


def test_a_scrub_pauses_after_each_step_of_the_log(monkeypatch):
    member = Damaged()
    storage = member.running.member.storage
    monkeypatch.setattr(scrub, "STEP_BYTES", size_bytes := member.disk.size(SEGMENT) - scrub.HEADER_BYTES)
    assert list(scrub.steps(member.disk, storage))[1:] == [size_bytes]


def test_what_is_saved_of_a_damaged_member_begins_with_its_snapshot(member):
    remains = offline.read(member.disk, Path("/A"), up_to_damage=True)
    assert (remains.snapshot_index, [entry[1] for entry in remains.state.entries]) == (2, [2, 3, 4])


def test_a_member_without_a_snapshot_is_scrubbed_and_repaired_and_offers_none(tmp_path):
    member = Damaged()
    storage = member.running.member.storage
    storage.snapshots.remove(storage.snapshots.latest())
    assert list(scrub.steps(member.disk, storage)) == []
    assert member.damage().attempt(pieces=[(DATA[5], 5, 1, 1)])
    assert answers.reply((1, 6), (), SnapshotStore(OsDisk(), tmp_path), None)["snapshot"] == 0


def test_it_asks_the_members_that_its_snapshot_names_even_if_its_flags_do_not():
    member = Damaged()
    added = {3: Member(3, "C", ("c",), ()), 4: Member(4, "", ("not started",), ())}
    meta = SnapshotMeta(3, 1, Membership({**member.members.members, **added}))
    member.running.member.storage.snapshots.write(meta).finish()
    member.config = replace(member.config, initial_members={"A": ["a"]})
    assert member.damage().repairer.silent == ["B", "C"]


def test_a_damaged_identity_is_put_back_from_its_spare_copy():
    (member := Damaged()).disk.corrupt(Path("/A/member/identity"), 6)
    member.damage().attempt(pieces=[(DATA[5], 5, 1, 1)])
    assert member.finish() == (2, (1, 6), 2)


def test_it_asks_a_member_that_has_moved_at_its_new_url_although_the_flags_have_the_old_one():
    member = Damaged()
    moved = replace(member.members.members[ident("B")], peer_urls=("https://moved:2380",))
    meta = SnapshotMeta(3, 1, Membership({**member.members.members, moved.id: moved}))
    member.running.member.storage.snapshots.write(meta).finish()
    assert member.damage().repairer.peers == {"B": ["https://moved:2380", "https://B:2380"]}


def listing_with_data(name):
    return Membership({ident(name): Member(ident(name), name, (), (), data_id=99)})


def test_data_that_a_peer_has_published_meanwhile_is_no_sign_of_another_cluster():
    assert not Damaged().damage().repairer.is_other_cluster(listing_with_data("B"))


def test_a_member_compares_its_own_data_only_if_it_has_an_identity():
    member = Damaged().damage()
    assert member.repairer.is_other_cluster(listing_with_data("A"))
    for name in ("identity", "spare/identity"):
        member.disk.remove(Path("/A/member", name))
    assert not Repairer(member.config, member.disk).is_other_cluster(listing_with_data("A"))


def log_of(*terms):
    """Return the end and the pieces of a peer's log, whose entries from 3 on have these terms."""
    pieces = [(DATA[at], at, term, (1, *terms)[at - 3]) for at, term in enumerate(terms, 3)]
    return (terms[-1], len(terms) + 2), pieces


def told_of_commit(commit):
    """The leader of term 3 has committed entries of term 1, and the member has none of that leader's entries."""
    member = Damaged()
    member.running.append(term=3, commit_index=commit)
    member.running.log.wal.require_sync()
    member.running.log.sync()
    return member


@pytest.mark.parametrize(
    ("commit", "terms", "is_taken"),
    [
        pytest.param(6, (1, 1, 2, 2), False, id="figure 8 of the paper"),
        pytest.param(5, (1, 1, 2), False, id="only the last committed entry differs"),
        pytest.param(4, (2,), False, id="too short"),
        pytest.param(4, (1, 1, 2), True, id="it differs only after the commit index"),
        pytest.param(2, (2,), True, id="the snapshot has all that is committed"),
    ],
)
def test_another_log_replaces_its_own_only_if_it_has_the_committed_entries(commit, terms, is_taken):
    member = told_of_commit(commit).damage()
    assert member.attempt(*log_of(*terms)) is is_taken
    assert is_taken or member.attempt(*log_of(1, 1, 1, 1, 3))
    assert member.finish()[2] == commit


def test_a_log_of_its_own_term_must_agree_with_what_a_fetched_snapshot_has_committed():
    """The leader of term 3 has committed entry 5 of term 1, and the member has never learnt of that term."""
    member = Damaged()
    member.running.append(term=2)
    member.running.log.sync()
    assert member.damage().attempt(offer=5, data=member.snapshot(5))
    member.repairer.finish()
    storage = open_storage(member.config, member.disk)
    storage.log.wal.close()
    member.disk.corrupt(storage.snapshots.latest(), 0)
    member.repairer = Repairer(member.config, member.disk)
    end, pieces = log_of(1, 1, 2)
    assert not member.attempt(end, [(DATA[2], 2, 1, 0), *pieces])


@pytest.mark.parametrize(
    ("damaged", "later_term", "is_taken"),
    [
        pytest.param([b"<7>"], 3, True, id="its record of the committed entry is intact"),
        pytest.param([b"<5>", b"<7>"], 3, True, id="the log is from a leader after the commit"),
        pytest.param([b"<5>", b"<7>"], 4, True, id="the log is from the leader of its own term"),
    ],
)
def test_a_log_without_the_members_last_term_needs_other_proof(damaged, later_term, is_taken):
    member = Damaged()
    member.running.append(term=2, commit_index=4)
    member.running.append(DATA[7], term=2)
    member.running.append(term=4)
    member.running.log.sync()
    for text in damaged:
        member.disk.corrupt(SEGMENT, member.disk.read(SEGMENT).index(text))
    member.repairer = Repairer(member.config, member.disk)
    assert member.attempt(*log_of(1, 1, later_term)) is is_taken
    assert not is_taken or member.finish() == (2, (later_term, 5), 4)


@pytest.mark.parametrize(("later_term", "is_taken"), [(2, False), (3, True)])
def test_a_later_election_does_not_raise_the_term_that_proves_the_commit(later_term, is_taken):
    """The committed entry's record is damaged. The first term that is known after it is 3, and the last is 5."""
    member = Damaged()
    member.running.append(commit_index=6)
    member.running.append(term=3, prevLogIdx=6, prevLogTerm=1)
    member.running.append(term=5, prevLogIdx=6, prevLogTerm=1)
    member.running.log.sync()
    member.disk.corrupt(SEGMENT, member.disk.read(SEGMENT).index(b"<6>"))
    member.repairer = Repairer(member.config, member.disk)
    assert member.attempt(*log_of(1, 1, 1, later_term, later_term)) is is_taken


@pytest.mark.parametrize(("later_term", "is_taken"), [(2, False), (3, True)])
def test_the_last_term_proves_a_commit_index_whose_batch_is_cut_short(later_term, is_taken):
    member = Damaged()
    data = bytearray(member.disk.read(SEGMENT))
    data[data.index(b"<6>")] ^= 1
    batch = salvage.read(member.disk, SEGMENT.parent).last_batch + 1
    records = [vote(3), entry(7, 1), commit_record(6), lost := vote(4)]
    for path in (SEGMENT, watermark.path_of(SEGMENT.parent)):
        member.disk.remove(path)
    member.disk.create(SEGMENT).write(
        data + pack_batch(batch, records).removesuffix(pack_batch(batch, [lost]))
    )
    member.repairer = Repairer(member.config, member.disk)
    assert member.attempt(*log_of(1, 1, 1, later_term, later_term)) is is_taken


@pytest.mark.parametrize(("terms", "commit"), [((1, 1, 1, 1), 2), ((1, 1, 2, 2, 2, 2), 7)])
def test_a_damaged_snapshot_commits_only_the_log_that_it_was_taken_of(terms, commit):
    """A crash has left the leader's snapshot beside the log that it was to replace."""
    member = Damaged()
    writer = member.running.member.storage.snapshots.write(SnapshotMeta(7, 2, member.members))
    writer.write(b"state")
    writer.finish()
    member.disk.corrupt(writer.path, member.disk.size(writer.path) - 1)
    assert member.damage().attempt(*log_of(*terms))
    assert member.finish()[2] == commit


def test_a_member_without_a_snapshot_offers_none():
    reply = answers.download({"snapshot": 0, "offset": 0}, 1, None, None)
    assert (reply["snapshot"], reply["data"]) == (0, b"")
