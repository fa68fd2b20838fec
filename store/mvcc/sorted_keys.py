"""A sorted list of keys that takes and gives up many neighbours at once, for the deletion of a range.

`SortedList` does that key by key. This class edits its sublists, and leaves their balance to it.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right

from sortedcontainers import SortedList


class SortedKeys(SortedList):  # type: ignore[misc]  # the library has no types
    def remove_run(self, keys: list[bytes]) -> None:
        """Remove keys that follow each other in this list."""
        while keys:
            part = self._lists[bisect_left(self._maxes, keys[0])]
            start = bisect_left(part, keys[0])
            count = min(len(keys), len(part) - start) - 1
            assert part[start + count] == keys[count], "the keys are no run"
            del part[start : start + count]
            self._resize(-count)
            self.remove(keys[count])  # this joins a sublist that has become short
            keys = keys[count + 1 :]

    def add_sorted(self, keys: list[bytes]) -> None:
        """Add sorted keys that this list lacks."""
        self.update(keys[-1:])  # now each of the others is below the end of some sublist
        first, end = 0, len(keys) - 1
        while first < end:
            number = bisect_left(self._maxes, keys[first])
            part = self._lists[number]
            last = bisect_right(keys, part[-1], first, min(end, first + self._load))
            among = slice(bisect_left(part, keys[first]), bisect_left(part, keys[last - 1]))
            part[among] = sorted(part[among] + keys[first:last])
            self._resize(last - first)
            self._expand(number)
            first = last

    def _resize(self, change: int) -> None:
        if change:
            self._len += change
            self._index.clear()  # the tree of positions, which is built again when it is needed
