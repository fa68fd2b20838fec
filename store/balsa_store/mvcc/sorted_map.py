"""A map whose keys and values are both stored in the order of the keys, so that a range is a few list slices.

The entries are divided into leaves, as in the lowest level of a B+ tree. `sortedcontainers` is not used here: its
`SortedDict` needs a hash lookup for each value of a range, and its lists cannot replace a value in place.

A new entry is appended to its leaf, which is sorted only when its order is needed. In a large map, nearly every
comparison with a key of the leaf is a cache miss, so it is much faster to sort many new entries at once. A change
of one key searches the new entries instead of sorting them, because a compaction changes keys of a thousand leaves
in one step.

A range is given by its first key and its `end`, which is exclusive. An `end` of None means no upper bound.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from operator import itemgetter

_LEAF_KEYS = 512  # A leaf is split at twice this size, and joined with a neighbour below half of it.
# Up to one in this many entries of a leaf are inserted one by one, instead of sorting all.
_INSERTED_SHARE = 8


class SortedMap[V]:
    def __init__(self, bounds: Sequence[bytes] = (), leaf_keys: int = _LEAF_KEYS) -> None:
        """Create an empty map. With the `bounds` of a map that had the same keys, no leaf has to be split."""
        self._leaf_keys = leaf_keys
        # Bound n is at least every key of leaf n, and below those of leaf n + 1.
        self._bounds = list(bounds)
        leaves = range(len(bounds) + 1)
        self._keys: list[list[bytes]] = [[] for _ in leaves]
        self._values: list[list[V]] = [[] for _ in leaves]
        # So many entries at the start of each leaf are known to be in order.
        self._sorted_counts = [0 for _ in leaves]
        self._size = 0

    def __len__(self) -> int:
        return self._size

    # -- reading --

    def bounds(self) -> list[bytes]:
        return self._bounds.copy()

    def count(self, key: bytes, end: bytes | None) -> int:
        leaf, start = self._position(key)
        last, stop = self._position(end)
        return max(0, sum(map(len, self._keys[leaf:last])) - start + stop) if leaf <= last else 0

    def keys(self, key: bytes, end: bytes | None) -> Iterator[bytes]:
        """Iterate over the keys of a range. The map must not change meanwhile."""
        for leaf, start, stop in self._spans(key, end):
            yield from map(self._keys[leaf].__getitem__, range(start, stop))

    def first_keys(self, key: bytes, end: bytes | None, limit: int) -> list[bytes]:
        return self._first(self._keys, key, end, limit)

    def first_values(self, key: bytes, end: bytes | None, limit: int) -> list[V]:
        return self._first(self._values, key, end, limit)

    # -- writing --

    def add(self, key: bytes, value: V) -> None:
        """Add a key that the map does not have."""
        leaf = bisect_left(self._bounds, key)
        keys = self._keys[leaf]
        keys.append(key)
        self._values[leaf].append(value)
        self._size += 1
        if len(keys) >= 2 * self._leaf_keys:
            self._split(leaf)

    def add_all(self, keys: Sequence[bytes], values: Sequence[V]) -> None:
        """Add keys that the map does not have, in any order."""
        bounds = self._bounds
        key_leaves = self._keys
        value_leaves = self._values
        for key, value in zip(keys, values, strict=True):
            leaf = bisect_left(bounds, key)
            key_leaves[leaf].append(key)
            value_leaves[leaf].append(value)
        self._size += len(keys)
        most_keys = 2 * self._leaf_keys
        for leaf in reversed([leaf for leaf, held in enumerate(key_leaves) if len(held) >= most_keys]):
            self._split(leaf)

    def replace(self, key: bytes, value: V) -> None:
        """Replace the value of a key that the map has."""
        leaf, position = self._find(key)
        self._values[leaf][position] = value

    def remove(self, key: bytes) -> None:
        """Remove a key that the map has."""
        leaf, position = self._find(key)
        self._delete(leaf, position, position + 1)

    def remove_run(self, key: bytes, count: int) -> None:
        """Remove `count` consecutive keys, starting with `key`. The map must have that many."""
        while count:
            leaf, start = self._position(key)
            while start == len(self._sorted(leaf)):
                leaf += 1
                start = 0
            stop = min(start + count, len(self._keys[leaf]))
            self._delete(leaf, start, stop)
            count -= stop - start

    def sorting(self) -> Iterator[None]:
        """Sort a leaf at each `next`, so that no request has to sort many. The map may change in between."""
        leaf = 0
        while leaf < len(self._keys):
            self._sorted(leaf)
            leaf += 1
            yield

    def _find(self, key: bytes) -> tuple[int, int]:
        """Return the leaf of a key that the map has, and its position there."""
        leaf = bisect_left(self._bounds, key)
        keys = self._keys[leaf]
        sorted_count = self._sorted_counts[leaf]
        position = bisect_left(keys, key, 0, sorted_count)
        return leaf, position if keys[position] == key else keys.index(key, sorted_count)

    def _delete(self, leaf: int, start: int, stop: int) -> None:
        """Delete entries of a leaf that are all sorted, or all new."""
        del self._keys[leaf][start:stop], self._values[leaf][start:stop]
        self._size -= stop - start
        if start < self._sorted_counts[leaf]:
            self._sorted_counts[leaf] -= stop - start
        if 2 * len(self._keys[leaf]) < self._leaf_keys and self._bounds:
            self._join(max(leaf - 1, 0))

    def _sorted(self, leaf: int) -> list[bytes]:
        """Sort a leaf if it has new entries, and return its keys."""
        keys = self._keys[leaf]
        if (count := self._sorted_counts[leaf]) < len(keys):
            _sort(keys, self._values[leaf], count)
            self._sorted_counts[leaf] = len(keys)
        return keys

    def _position(self, key: bytes | None) -> tuple[int, int]:
        """Return the leaf where a key belongs, and the number of smaller keys in that leaf."""
        if key is None:
            return len(self._bounds), len(self._keys[-1])
        leaf = bisect_left(self._bounds, key)
        return leaf, bisect_left(self._sorted(leaf), key)

    def _spans(self, key: bytes, end: bytes | None) -> Iterator[tuple[int, int, int]]:
        """Yield each leaf of a range, with the positions where the range starts and stops in that leaf."""
        first, start = self._position(key)
        last, stop = self._position(end)
        for leaf in range(first, last + 1):
            size = len(self._sorted(leaf))
            yield leaf, start if leaf == first else 0, stop if leaf == last else size

    def _first[T](self, leaves: list[list[T]], key: bytes, end: bytes | None, limit: int) -> list[T]:
        items: list[T] = []
        for leaf, start, stop in self._spans(key, end):
            items += leaves[leaf][start : min(stop, start + limit - len(items))]
            if len(items) == limit:
                break
        return items

    def _split(self, leaf: int) -> None:
        """Halve a leaf, and its halves too if they are still too long."""
        keys = self._sorted(leaf)
        values = self._values[leaf]
        half = len(keys) // 2
        self._keys.insert(leaf + 1, keys[half:])
        self._values.insert(leaf + 1, values[half:])
        self._sorted_counts[leaf : leaf + 1] = half, len(keys) - half
        # The first half stays in its lists, because the garbage collector examines every entry of a new list.
        del keys[half:], values[half:]
        self._bounds.insert(leaf, keys[-1])
        self._split_if_long(leaf + 1)
        self._split_if_long(leaf)

    def _split_if_long(self, leaf: int) -> None:
        if len(self._keys[leaf]) >= 2 * self._leaf_keys:
            self._split(leaf)

    def _join(self, leaf: int) -> None:
        """Join a leaf with the next one, and split the result again if it is too long."""
        following_count = self._sorted_counts.pop(leaf + 1)
        if self._sorted_counts[leaf] == len(self._keys[leaf]):
            self._sorted_counts[leaf] += following_count
        self._keys[leaf] += self._keys.pop(leaf + 1)
        self._values[leaf] += self._values.pop(leaf + 1)
        del self._bounds[leaf]
        self._split_if_long(leaf)


def _sort[V](keys: list[bytes], values: list[V], sorted_count: int) -> None:
    """Sort both lists by the keys, of which the first `sorted_count` are in order."""
    if (len(keys) - sorted_count) * _INSERTED_SHARE <= len(keys):
        for new in range(sorted_count, len(keys)):
            position = bisect_left(keys, keys[new], 0, new)
            keys.insert(position, keys.pop(new))
            values.insert(position, values.pop(new))
        return
    order = sorted(range(len(keys)), key=keys.__getitem__)
    if order != list(range(len(keys))):
        in_order = itemgetter(*order)
        keys[:] = in_order(keys)
        values[:] = in_order(values)
