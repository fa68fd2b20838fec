"""How a move raises the revision of its target."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from cluster.lifecycle import store_move


class Counting:
    revision = 100

    async def range(self, *_: object, **__: object) -> SimpleNamespace:
        return SimpleNamespace(revision=self.revision)

    async def put(self, *_: object) -> None:
        self.revision += 1


@pytest.mark.parametrize(
    ("wanted", "reached", "behind"),
    [(7, 100, 0), (1480, 1480, 0), (101 + store_move.MAX_RAISE, 100, 1 + store_move.MAX_RAISE)],
    ids=["ahead already", "behind", "beyond the bound"],
)
async def test_the_revision_is_raised_within_a_bound(wanted: int, reached: int, behind: int) -> None:
    store = Counting()
    assert await store_move._raise_revision(store, wanted) == behind
    assert store.revision == reached
