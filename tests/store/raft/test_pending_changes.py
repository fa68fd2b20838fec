"""Which changes of members are certain to be committed, by the log alone."""

from types import SimpleNamespace
from typing import Any

import pytest

from balsa_store.raft.core.pending_changes import last_certain
from balsa_store.raft.membership import Change, Member, Operation
from balsa_store.raft.storage.entry import Group, Kind, pack_change, pack_commands

MEMBER = Member(2, "m2", ("https://127.0.0.1:1",), ())
ADD = pack_change(1, 1, Change(Operation.ADD, MEMBER))
REFUSED = pack_change(1, 1, Change(Operation.REFUSE, MEMBER, "why"))
OTHER = pack_commands([Group(1, [1], [b"x"])])
NO_OP = bytes([Kind.NO_OP])


def log(commit: int, *entries: bytes) -> Any:
    """Entries from 2 on, after a snapshot of entry 1."""
    return SimpleNamespace(
        commit=commit,
        base_index=1,
        last_index=1 + len(entries),
        entry=lambda index: (entries[index - 2], index, 1),
    )


@pytest.mark.parametrize(
    ("entries", "commit", "applied", "expected"),
    [
        pytest.param([OTHER, NO_OP], 3, 1, 0, id="no change"),
        pytest.param([ADD, OTHER], 1, 1, 0, id="one that may not be committed"),
        pytest.param([ADD, OTHER], 2, 1, 2, id="one that is known to be committed"),
        pytest.param([ADD, OTHER], 3, 2, 0, id="one that is applied"),
        pytest.param([ADD, OTHER, ADD, OTHER], 1, 1, 2, id="one that another follows"),
        pytest.param([ADD, ADD, ADD], 1, 1, 3, id="all but the last"),
        pytest.param([ADD, ADD, ADD], 1, 3, 0, id="all but the last, applied"),
        pytest.param([ADD, REFUSED], 1, 1, 2, id="one that a refused one follows"),
        pytest.param([REFUSED, ADD], 1, 1, 0, id="a refused one says nothing of itself"),
    ],
)
def test_last_certain(entries: list[bytes], commit: int, applied: int, expected: int) -> None:
    assert last_certain(log(commit, *entries), applied) == expected
