"""The journal's objects are compressed with dictionaries, which are written down between them."""

from __future__ import annotations

import zstandard

from store.component.dictionary import Compressor, decompressor

PACKED = 6  # a dictionary of objects is packed to about a sixth when it is written down


class Packer(Compressor):
    """`pack` each object; when a new dictionary `is_due`, the `renewed` one is to be written before what is packed
    next."""

    def __init__(self) -> None:
        super().__init__(1 / PACKED)

    def renewed(self) -> bytes:
        """Switch to the next compression dictionary, and return it compressed."""
        return zstandard.ZstdCompressor(level=3).compress(self.renew())


def unpacker(dictionary: bytes | None = None) -> zstandard.ZstdDecompressor:
    """Return a decompressor for values packed with this compressed dictionary, or with none.

    Raises zstandard.ZstdError.
    """
    return decompressor(None if dictionary is None else decompressor().decompress(dictionary))
