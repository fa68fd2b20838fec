"""An append that comes late, when the follower has compacted what it begins with."""

from __future__ import annotations

import pytest

from store.raft.safety import trim_append
from tests.store.raft.simulated import SimulatedCluster


@pytest.mark.parametrize("new", [-2, 0, 1], ids=["all compacted", "all known", "one new"])
def test_only_what_lies_behind_the_snapshot_is_appended(new: int) -> None:
    cluster = SimulatedCluster("A", catch_up_entries=0)
    member = cluster.elect("A")
    for _ in range(6):
        member.propose(b"x")
        cluster.run(0.1)
    member.take_snapshot()
    log = member.core.log
    base, term = log.base_index, log.entries[0][2]
    assert base == log.last_index > 5
    entries = tuple((b"x", index, term) for index in range(base - 3, base + new + 1))
    late = {"prevLogIdx": base - 4, "prevLogTerm": term, "entries": entries, "commit_index": base}
    trimmed, acknowledged = trim_append(late, log)
    assert (trimmed["prevLogIdx"], trimmed["entries"]) == (base, entries[4:])
    assert acknowledged == (None if new > 0 else base + 1)
