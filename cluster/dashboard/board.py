"""Everything that pages show, as it is now, with what has changed. Pure.

A page that is slow to read gets the newest state of each object and not every step to it, so nothing piles up: what
waits for a page is at most one entry for each object.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict, deque
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

PAST_LIMIT = 20_000  # changes that a page gets when it is opened again

Row = dict[str, Any]


class Change(NamedTuple):
    """`row` is None for what is gone. `at_ms` is 0 for what was there before anybody looked."""

    at_ms: int
    kind: str
    id: str
    row: Row | None


class Page:
    """What one page has not been told yet."""

    def __init__(self) -> None:
        self.waiting: dict[tuple[str, str], Change] = {}
        self.former: list[Change] = []
        self.states_changed = False
        self.woken = asyncio.Event()

    def take(self) -> list[Change]:
        self.woken.clear()
        taken = list(self.waiting.values())
        self.waiting.clear()
        return taken


class Board:
    def __init__(self, now_ms: Callable[[], int]) -> None:
        self.now_ms = now_ms
        self.rows: dict[str, dict[str, Row]] = defaultdict(dict)
        self.versions: dict[str, int] = {}  # at which each kind was listed first
        self.states: dict[str, Row] = {}  # how each kind fares: loading, live, refused
        self.past: deque[Change] = deque(maxlen=PAST_LIMIT)  # with what was there *before* each change
        self.loaded = asyncio.Event()  # all kinds, or refused
        self._pages: set[Page] = set()

    @property
    def is_watched(self) -> bool:
        return bool(self._pages)

    def open(self) -> Page:
        """Together with reading `rows` in the same turn of the loop, nothing is missed."""
        page = Page()
        self._pages.add(page)
        return page

    def close(self, page: Page) -> None:
        self._pages.discard(page)

    def load(self, kind: str, rows: Mapping[str, Row]) -> None:
        """What has been there all along."""
        for id_, row in rows.items():
            if self.rows[kind].get(id_) != row:
                self.rows[kind][id_] = row
                self._tell(Change(0, kind, id_, row))

    def put(self, kind: str, id_: str, row: Row | None, remember: bool = True) -> None:
        """A change; None: it is gone. What moves all the time is remembered now and then only."""
        before = self.rows[kind].get(id_)
        if before == row:
            return
        if row is None:
            del self.rows[kind][id_]
        else:
            self.rows[kind][id_] = row
        at_ms = self.now_ms()
        if remember:
            self.past.append(Change(at_ms, kind, id_, before))
        self._tell(Change(at_ms, kind, id_, row))

    def record(self, kind: str, id_: str, row: Row, limit: int) -> None:
        """Add to a series whose rows say their own time, and so are no changes. The oldest beyond `limit` goes."""
        self.load(kind, {id_: row})
        if len(series := self.rows[kind]) > limit:
            del series[oldest := next(iter(series))]
            self._tell(Change(0, kind, oldest, None))

    def replace(self, kind: str, rows: Mapping[str, Row]) -> None:
        """All there is of a kind now."""
        for id_ in self.rows[kind].keys() - rows.keys():
            self.put(kind, id_, None)
        for id_, row in rows.items():
            self.put(kind, id_, row)

    def precede(self, former: Sequence[Change]) -> None:
        """What happened before everything that is known so far."""
        self.past.extendleft(reversed(former[max(0, len(former) + len(self.past) - PAST_LIMIT) :]))
        for page in self._pages:
            page.former = [*former, *page.former]
            page.woken.set()

    def say(self, kind: str, state: str, message: str = "") -> None:
        status = {"state": state, "message": message}
        if self.states.get(kind) != status:
            self.states[kind] = status
            if all(each["state"] != "loading" for each in self.states.values()):
                self.loaded.set()
            for page in self._pages:
                page.states_changed = True
                page.woken.set()

    def _tell(self, change: Change) -> None:
        for page in self._pages:
            page.waiting[change.kind, change.id] = change
            page.woken.set()
