"""The records of a long answer, which are converted only as they are encoded, and a cache of key listings."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import overload

from store.mvcc.messages import KeptRecord, Record

MAX_LISTING_BYTES = 2 * 1024 * 1024
_ENTRY_BYTES = 512  # An entry of the cache takes about this much beyond its encoded keys.

Encode = Callable[[Sequence[Record]], bytes]
_Show = Callable[[Sequence[KeptRecord]], list[Record]]

_mod_revision = attrgetter("mod_revision")


class Listings:
    """Encoded parts of one store's recent answers without values, for clients that list the same keys repeatedly.

    A part has all keys from its first to its last one at some revision. Two such parts have the same records if
    their bounds, their lengths and their newest revisions are equal: a put would raise the newest revision, and a
    deletion without a put would lower the length. So writes need not notify this cache, and it holds no records.
    """

    def __init__(self) -> None:
        self._parts: dict[tuple[Encode, bytes, bytes, int], tuple[int, bytes]] = {}
        self.size_bytes = 0

    def encoded(self, kept: Sequence[KeptRecord], show: _Show, encode: Encode) -> bytes:
        name = (encode, kept[0].key, kept[-1].key, len(kept))
        if name in self._parts:
            newest_revision, encoded = self._parts[name]
            if newest_revision == max(map(_mod_revision, kept)):
                return encoded
        records = show(kept)
        encoded = encode(records)
        self.size_bytes += len(encoded) + _ENTRY_BYTES
        self._parts[name] = (max(map(_mod_revision, records)), encoded)
        if self.size_bytes > MAX_LISTING_BYTES:
            self._parts, self.size_bytes = {}, 0
        return encoded


class LazyRecords(Sequence[Record]):
    """Records that are converted when they are used, so that a long answer does not hold all its values twice.

    A kept record never changes, and it keeps its scratch file open. So a later compaction does not affect it.
    Pass `listings` only if the records are all keys of a range, in their order, and `show` omits their values.
    """

    def __init__(self, kept: list[KeptRecord], show: _Show, listings: Listings | None) -> None:
        self._kept, self._show, self._listings = kept, show, listings

    def __len__(self) -> int:
        return len(self._kept)

    @overload
    def __getitem__(self, index: int) -> Record: ...

    @overload
    def __getitem__(self, index: slice) -> list[Record]: ...

    def __getitem__(self, index: int | slice) -> Record | list[Record]:
        if isinstance(index, slice):
            return self._show(self._kept[index])
        return self._show([self._kept[index]])[0]

    def encoded(self, part: slice, encode: Encode) -> bytes:
        """Encode a part that has at least one record. `encode` must depend on nothing but the records."""
        if self._listings is None:
            return encode(self[part])
        return self._listings.encoded(self._kept[part], self._show, encode)
