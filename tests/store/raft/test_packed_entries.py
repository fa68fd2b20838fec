"""The log gives back the entries that it was given, whichever of them it holds compressed."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from store.raft import log as raft_log
from store.raft.log import FIRST, RaftLog
from store.raft.wal import Wal, WalState
from tests.store.raft.memory_disk import MemoryDisk

PLAIN_BYTES, BLOCK_BYTES = 2000, 500


@pytest.fixture
def log(monkeypatch: pytest.MonkeyPatch) -> RaftLog:
    monkeypatch.setattr(raft_log, "PLAIN_BYTES", PLAIN_BYTES)
    monkeypatch.setattr(raft_log, "BLOCK_BYTES", BLOCK_BYTES)
    return RaftLog(
        Wal.create(MemoryDisk(), Path("/wal"), b"", FIRST, 1 << 20), WalState(b"", entries=[FIRST])
    )


def plain_bytes(log: RaftLog) -> int:
    return sum(len(data) for data, *_ in log.entries if isinstance(data, bytes))


@pytest.mark.parametrize("seed", range(5))
def test_through_appends_truncations_compactions_and_snapshots(log: RaftLog, seed: int) -> None:
    draw, given, most_packed = random.Random(seed), {}, 0
    for _ in range(600):
        match draw.choices(["append", "commit", "truncate", "compact", "reset"], [80, 25, 3, 1, 0.3])[0]:
            case "append":
                log.append(entry := (draw.randbytes(draw.choice([0, 30, 200, 900])), log.last_index + 1, 1))
                given[entry[1]] = entry
            case "commit":
                log.set_commit(draw.randint(log.commit, log.last_index))
            case "truncate":
                log.truncate(draw.randint(log.commit + 1, log.last_index + 1))
            case "compact":
                log.compact(draw.randint(log.base_index, log.commit))
            case "reset":
                log.reset(log.last_index + 5, 1)
        expected = [given[index] for index in range(log.base_index + 1, log.last_index + 1)]
        assert log.batch(log.base_index + 1, 1 << 30) == expected
        if expected:
            data, index, _ = one = draw.choice(expected)
            assert (log.entry(index), log.entry_bytes(index)) == (one, len(data))
        packed = [index for data, index, _ in log.entries if not isinstance(data, bytes)]
        assert all(index <= log.commit for index in packed)
        most_packed = max(most_packed, len(packed))
    assert most_packed > 20


def test_only_the_newest_entries_stay_plain(log: RaftLog) -> None:
    for index in range(2, 500):
        log.append((b"x" * 100, index, 1))
        log.set_commit(index)
        if index == 200:
            log.compact(index)
        if index % 100 == 99:
            assert PLAIN_BYTES <= plain_bytes(log) <= PLAIN_BYTES + BLOCK_BYTES
