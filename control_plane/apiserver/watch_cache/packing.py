"""Compress the states that only a cache's history still holds. Few watchers ever look that far back."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from control_plane.apiserver.watch_cache.entry import Entry
from store.component.dictionary import Compressor, decompressor

_PLAIN_BYTES = 1024 * 1024  # of the newest, which watchers that keep up may still need
_SMALL_BYTES = 1024
_DICTIONARY_COST = 8


class Packer:
    def __init__(self) -> None:
        self._plain: deque[tuple[str, Entry]] = deque()
        self._plain_bytes = 0
        self._compressor: Compressor | None = None  # most caches never need one
        self._unpack: Callable[[bytes], bytes] = bytes

    def replaced(self, item: str, entry: Entry) -> None:
        """Note that this is no longer the state of its object."""
        if type(entry) is not Entry or len(entry.raw) < _SMALL_BYTES:
            return
        self._plain.append((item, entry))
        self._plain_bytes += len(entry.raw)
        while self._plain_bytes > _PLAIN_BYTES:
            self._pack(*self._plain.popleft())

    def _pack(self, item: str, entry: Entry) -> None:
        if self._compressor is None:
            self._compressor, self._unpack = Compressor(_DICTIONARY_COST), decompressor().decompress
        if self._compressor.is_due:
            self._unpack = decompressor(self._compressor.renew()).decompress
        self._plain_bytes -= len(entry.raw)
        # zstandard shrinks its buffer by changing the length alone, so only a copy takes less memory.
        entry.pack(bytes(memoryview(self._compressor.pack(item, entry.raw))), self._unpack)
