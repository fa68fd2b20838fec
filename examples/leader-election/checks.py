"""The checks of `balsa chaos` for the ledger.

Each leader writes to a key of its own, `ledger/writers/TOKEN`. The key's creation revision is therefore that
leader's first write, and its modification revision is that leader's last write.
"""

import time
from itertools import pairwise

from balsa_cluster.store import Entry, connect


def only_one_replica_writes() -> None:
    for earlier, later in pairwise(_writers()):
        assert earlier.mod_revision < later.create_revision, (
            f"two writers: {earlier.text} wrote at revision {earlier.mod_revision}, "
            f"after {later.text} had taken over at revision {later.create_revision}"
        )


def ledger_is_written() -> None:
    before = _writers()
    time.sleep(1)
    assert _writers() != before, "no replica has written for a second"


def _writers() -> list[Entry]:
    with connect() as store:
        return sorted(store.list("ledger/writers/"), key=lambda entry: entry.create_revision)
