"""When a snapshot is due, and how fast the one that is being written must grow, by what was written to the log."""

from itertools import pairwise
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from balsa_store.raft.config import Limits
from balsa_store.raft.core.compaction import CHEAP_SNAPSHOT_BYTES, FREED_AT_ONCE, LOG_PER_SNAPSHOT, Compaction
from tests.store.raft.simulated import SimulatedCluster, ident, small

MIB = 1024 * 1024
LIMITS = Limits(snapshot_wal_bytes=64 * MIB)
SIZE_BYTES = (
    CHEAP_SNAPSHOT_BYTES + LOG_PER_SNAPSHOT * 256 * MIB
)  # due after 64 + 256 MiB of log, however few entries


def compaction(size_bytes: int, log_bytes: int) -> Compaction:
    """Build the compaction of a member whose last snapshot is of that size, and the log written since."""
    storage: Any = SimpleNamespace(
        snapshot_index=1,
        member_id=1,
        log=SimpleNamespace(appended_bytes=log_bytes),
        snapshots=SimpleNamespace(size_bytes=size_bytes, indexes_being_read=list),
    )
    config: Any = SimpleNamespace(limits=LIMITS, snapshot_count=10_000)
    return Compaction(config, storage)


@pytest.mark.parametrize(
    ("size_bytes", "log_bytes", "applied", "due"),
    [
        pytest.param(MIB, 63 * MIB, 9_999, False, id="few entries, little log"),
        pytest.param(MIB, MIB, 10_001, True, id="many entries"),
        pytest.param(MIB, 64 * MIB, 2, True, id="much log"),
        pytest.param(MIB, 64 * MIB, 1, False, id="nothing new"),
        pytest.param(SIZE_BYTES, 255 * MIB, 20_000, False, id="many entries, but a large snapshot"),
        pytest.param(SIZE_BYTES, 256 * MIB, 20_000, True, id="worth a large snapshot"),
        pytest.param(SIZE_BYTES, 319 * MIB, 100, False, id="few entries, a large snapshot"),
        pytest.param(SIZE_BYTES, 320 * MIB, 100, True, id="worth it, however few"),
    ],
)
def test_due(size_bytes: int, log_bytes: int, applied: int, due: bool) -> None:
    assert compaction(size_bytes, log_bytes).due(applied) == due


@pytest.mark.parametrize(
    ("size_bytes", "log_bytes", "done_bytes", "hurries"),
    [
        pytest.param(
            SIZE_BYTES, 160 * MIB, SIZE_BYTES // 2 - 1, True, id="half of the log is there, not half of it"
        ),
        pytest.param(SIZE_BYTES, 160 * MIB, SIZE_BYTES // 2, False, id="in step"),
        pytest.param(SIZE_BYTES, 0, 0, False, id="just begun"),
        pytest.param(0, 640 * MIB, 0, False, id="the first: no size to go by"),
    ],
)
def test_hurries(size_bytes: int, log_bytes: int, done_bytes: int, hurries: bool) -> None:
    assert compaction(size_bytes, log_bytes).hurries(done_bytes) == hurries


def test_the_log_is_forgotten_and_its_files_removed_a_piece_at_a_time() -> None:
    cluster = SimulatedCluster("A", snapshot_count=10_000, catch_up_entries=5, limits=small())
    a = cluster.elect("A")
    for number in range(300):
        a.propose(b"%d" % number + bytes(100))
        cluster.run(0.01)
    a.write_snapshot()
    log = a.core.log
    compaction = a.replica.compaction
    first = log.base_index
    steps = []
    for _ in compaction.forgetting():
        steps.append(log.base_index)
    assert log.base_index == compaction.snapshot_index - 5
    assert log.term_at(log.base_index) is not None
    moved = [after - before for before, after in pairwise([first, *steps])]
    assert max(moved) == FREED_AT_ONCE
    files = [len(a.disk.list(Path("/A/member/wal")))]
    for _ in compaction.removing():
        files.append(len(a.disk.list(Path("/A/member/wal"))))
    assert [before - after for before, after in pairwise(files)] == [1] * (files[0] - 1)


@pytest.mark.parametrize(
    ("held_kib", "state_kib", "written_kib", "shrinks"),
    [
        pytest.param(513, 0, 255, True, id="a quiet log"),
        pytest.param(512, 0, 255, False, id="too little to free"),
        pytest.param(513, 0, 256, False, id="a busy log"),
        pytest.param(16_000, 0, 999, True, id="heartbeats of many nodes after a load"),
        pytest.param(16_000, 0, 1000, False, id="more than those"),
        pytest.param(100_000, 0, 4096, False, id="a load"),
        pytest.param(1001, 4000, 0, True, id="more than a quarter of the state"),
        pytest.param(1000, 4000, 0, False, id="a much larger state"),
    ],
)
def test_a_quiet_member_frees_its_log(held_kib: int, state_kib: int, written_kib: int, shrinks: bool) -> None:
    made = compaction(MIB, 300_001)
    made._log.entries = []
    made.shrink_if_quiet(0)
    made._log.entries = [(bytes(1024), 0, 0)] * held_kib
    made._log.appended_bytes += written_kib * 1024
    made.shrink_if_quiet(state_kib * 1024)
    assert made.due(2) == shrinks


@pytest.mark.parametrize(
    ("entry_bytes", "is_quiet", "kept"),
    [(10, False, 5000), (8192, False, 4096), (8193, False, 4095), (64, True, 1024)],
)
def test_what_is_kept_for_slow_followers(entry_bytes: int, is_quiet: bool, kept: int) -> None:
    """5,000 entries, within half of the WAL between two snapshots; of a quiet log, 64 KiB."""
    made = compaction(MIB, 0)
    made.snapshot_index = 9000
    made._shrinks = is_quiet
    made._config.catch_up_entries = 5000
    made._log = log = SimpleNamespace(base_index=1, replaced=[], entry_bytes=lambda _: entry_bytes)
    log.compact, log.wal = (
        lambda index: setattr(log, "base_index", index),
        SimpleNamespace(detach=lambda _: []),
    )
    for _ in made.forgetting():
        pass
    assert 9000 - log.base_index == kept


@pytest.mark.parametrize(
    ("changes", "records", "written_kib", "due"),
    [
        pytest.param(100_000, 100_000, 255, True, id="a pause after a bulk load"),
        pytest.param(100_000, 100_000, 256, False, id="the load goes on"),
        pytest.param(99_999, 99_999, 0, False, id="a short replay"),
        pytest.param(250_000, 1_000_000, 0, True, id="a quarter of a large state"),
        pytest.param(249_999, 1_000_000, 0, False, id="a much larger state"),
    ],
)
def test_a_snapshot_spares_a_long_replay(changes: int, records: int, written_kib: int, due: bool) -> None:
    made = compaction(MIB, 10 * MIB)
    made.note_changes(0, 0)
    made._log.appended_bytes += written_kib * 1024
    made.note_changes(changes, records)
    assert made.due(2) == due


@pytest.mark.parametrize("is_disk_low", [False, True])
def test_a_follower_that_gets_an_older_snapshot_needs_no_second_one(is_disk_low: bool) -> None:
    cluster = SimulatedCluster("ABC", snapshot_count=1000, catch_up_entries=0)
    leader = cluster.elect("A")
    compaction = leader.replica.compaction

    def write_and_take_a_snapshot() -> int:
        leader.propose(b"x")
        cluster.run(0.3)
        leader.take_snapshot()
        return compaction.snapshot_index

    older = write_and_take_a_snapshot()
    _, reader = compaction.for_follower(ident("C"))
    compaction.is_disk_low = is_disk_low
    newer = write_and_take_a_snapshot()
    assert leader.storage.log.base_index == (newer if is_disk_low else older)
    assert write_and_take_a_snapshot() == leader.storage.log.base_index, "a slow follower holds the log"
    reader.close()
