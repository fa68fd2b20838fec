"""Objects compressed against others that are like them.

Most of a Pod is what every Pod says. So there is a dictionary: some objects as they are, which zstd finds matches
in. A Pod of 3 KiB then takes 200 bytes, at the cost of compressing it, and each can be read by itself. Objects
that are unlike the dictionary go into the next one, as soon as they have cost more than that will."""

from __future__ import annotations

from collections import OrderedDict

import zstandard

LEVEL = -1  # against level 1 a third less time, and a quarter more space
DICTIONARY_BYTES = 96 * 1024
LIKE = 10  # an object that shrinks to less than a tenth is like the dictionary
PACKED = 6  # a dictionary of objects is packed to about a sixth when it is written down


class Packer:
    """`pack` each object; when a new dictionary `is_due`, the `renewed` one is to be written before what is packed
    next."""

    def __init__(self) -> None:
        self._samples: OrderedDict[str, bytes] = OrderedDict()
        self._size = 0
        self.is_due = False
        self._wasted = 0
        self._compressor = zstandard.ZstdCompressor(level=LEVEL)

    def pack(self, name: str, value: bytes, *, secret: bool = False) -> bytes:
        """`name` is that of the object; a newer state of it takes the place of an older one among the samples."""
        packed = self._compressor.compress(value)
        if len(packed) * LIKE > len(value) and not secret and len(value) <= DICTIONARY_BYTES // 4:
            self._wasted += len(packed) - len(value) // LIKE
            self._keep(name, value)
            self.is_due = self._wasted * PACKED >= self._size
        return packed

    def _keep(self, name: str, value: bytes) -> None:
        self._size += len(value) - len(self._samples.pop(name, b""))
        self._samples[name] = value
        while self._size > DICTIONARY_BYTES:
            self._size -= len(self._samples.popitem(last=False)[1])

    def renewed(self) -> bytes:
        """The next dictionary, packed; it counts from now on."""
        content = b"".join(self._samples.values())
        self._wasted, self.is_due = 0, False
        self._compressor = zstandard.ZstdCompressor(level=LEVEL, dict_data=_dictionary(content))
        return zstandard.ZstdCompressor(level=3).compress(content)


def unpacker(dictionary: bytes | None = None) -> zstandard.ZstdDecompressor:
    """For what was packed after this dictionary; None: after none. Raises zstandard.ZstdError."""
    plain = zstandard.ZstdDecompressor()
    if dictionary is None:
        return plain
    return zstandard.ZstdDecompressor(dict_data=_dictionary(plain.decompress(dictionary)))


def _dictionary(content: bytes) -> zstandard.ZstdCompressionDict:
    return zstandard.ZstdCompressionDict(content, dict_type=zstandard.DICT_TYPE_RAWCONTENT)
