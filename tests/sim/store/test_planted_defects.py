"""The simulation finds the defects of `mutations`.

Each is tried first with a seed that found it. A change to the store or the simulation can shift what a seed does;
then the search goes on, and `python -m tests.sim.store --mutations NAME` tells the seed to put here.
"""

import pytest

from tests.sim.store import mutations
from tests.sim.store.scenarios import SCENARIOS

pytestmark = pytest.mark.integration


SEARCHED_SEEDS = 200
FOUND_BY = {
    "B1-snapshot-piece-commits": 28,
    "B2-append-drops-all-behind": 0,
    "B4-snapshot-clears-the-log-at-start": 2,
    "B6-compaction-in-place": 3,
    "B7-callback-error-applies-again": 0,
    "vote-forgotten-at-restart": 2,
    "term-not-written": 0,
    "vote-whatever-the-log": 5,
    "pre-vote-ignored": 0,
    "wrong-quorum": 0,
    "snapshot-over-a-newer-log": 24,
    "learner-counts-for-commit": 1,
    "emptied-member-counts": 6,
    "removed-member-runs-on": 4,
    "repair-keeps-its-term": 0,
    "restore-begins-without-all-members": 0,
    "large-leaf-read-before-it-is-sorted": 0,
    "large-block-copied-with-gaps": 0,
    "fsync-dropped": 2,
    "acknowledged-before-the-sync": 0,
    "torn-tail-not-cut": 5,
    "directory-not-synced": 2,
    "lost-end-taken-for-a-torn-one": 5,
    "damaged-member-votes-by-what-is-left": 5,
    "leader-never-goes-below-the-match": 132,
    "read-without-a-quorum": 19,
    "read-before-it-is-applied": 32,
    "read-before-the-term-began": 5,
    "early-commit-before-the-sync": 71,
    "early-commit-among-five": 19,
    "duplicate-proposal-applied-twice": 1,
    "proposed-again-in-a-later-term": 2,
    "proposal-queued-twice": 3,
    "answered-before-the-commit": 0,
    "lease-expired-by-a-follower": 23,
    "lease-switched-beside-an-old-member": 5,
    "lease-expiry-ignores-renewals": 104,
    "watch-resumed-off-by-one": 0,
    "watch-forgotten-by-a-snapshot": 1,
    "client-repeat-applied-again": 0,
    "client-acknowledged-name-applied-again": 0,
    "client-expired-session-opened-by-a-write": 21,
    "client-results-not-in-snapshots": 2,
    "client-lost-write-called-unavailable": 46,
    "client-lost-write-named-anew": 91,
    "client-switched-on-beside-an-old-member": 12,
    "client-lost-attempt-not-fenced-off": 12,
    "client-history-not-searched": 17,
    "client-stays-with-a-silent-member": 920,
}
WITHOUT_A_SEED = {
    "B3-acknowledgement-without-term",
    "B5-snapshots-share-a-file-aside",
    "B5-remains-of-snapshots-stay",
    "votes-counted-twice",
    "commit-of-an-earlier-term",
    "stale-acknowledgement-confirms-reads",
    "overlapping-member-changes",
    "read-ignores-early-commit",
}
"""Too rare to search for here; `python -m tests.sim.store --mutations` does."""


@pytest.mark.long
@pytest.mark.parametrize("name", FOUND_BY)
def test_a_defect_is_found(name: str) -> None:
    known = FOUND_BY[name]
    seeds = [known, *(seed for seed in range(SEARCHED_SEEDS) if seed != known)]
    scenario = SCENARIOS[mutations.scenario(name)]
    with mutations.applied(name):
        assert any(scenario(seed).run().violation for seed in seeds), f"{name} was not found"


def test_every_defect_is_listed() -> None:
    assert sorted([*FOUND_BY, *WITHOUT_A_SEED]) == sorted(mutations.TABLE)
