"""How many objects a page of the first read holds. Pure.

The store counts objects, while time goes by bytes: a page of a thousand large definitions takes a busy machine
longer than anybody waits for an answer, at each try again, and the server would never start. So the next page is as
long as the last one's objects suggest, and after a page that did not come none is as long again.
"""

from __future__ import annotations

PAGE_BYTES = 2 * 1024 * 1024
FIRST_OBJECTS = 100
MAX_OBJECTS = 1000
GROWTH = 4  # at most, from one page to the next: what follows small objects may be large


class PageSize:
    def __init__(self) -> None:
        self.limit = FIRST_OBJECTS
        self._most = MAX_OBJECTS

    def seen(self, size_bytes: int, objects: int) -> None:
        """Adapt the page size to the size of the objects in a page that has arrived."""
        fitting = PAGE_BYTES * objects // max(size_bytes, 1)
        self.limit = max(1, min(fitting, self.limit * GROWTH, self._most))

    def too_large(self) -> None:
        """Shrink the page size after a page did not arrive in time."""
        self._most = self.limit = max(1, self.limit // GROWTH)
