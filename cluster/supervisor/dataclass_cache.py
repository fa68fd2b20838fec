"""Keeps the compiled methods of dataclasses between starts, as .pyc files keep all other code.

`dataclasses` writes methods as source text, and compiling it is a fifth of all importing. It does so by the name
`exec`, which is given another meaning in that module while a cluster's code is imported. On a Python that does it
otherwise, nothing changes. The key is the text itself, so an entry is never stale.
"""

from __future__ import annotations

import contextlib
import dataclasses
import hashlib
import importlib.util
import marshal
import os
import zlib
from pathlib import Path
from typing import Any

from store.component import user_directories

CRC_BYTES = 4
MAX_ENTRIES = 4000  # beyond it, those of other versions are dropped


class _Cache:
    """The file is an index, then marshalled code. Each piece is loaded when it is asked for: thousands of small
    objects that are freed later would leave holes in the pages that all processes share."""

    def __init__(self, data: bytes) -> None:
        self._data = memoryview(data)
        self._places: dict[bytes, tuple[int, int]] = marshal.loads(data) if data else {}  # from the end
        self._new: dict[bytes, bytes] = {}
        self._used: set[bytes] = set()

    def exec(self, text: str, *namespaces: Any) -> None:
        key = hashlib.blake2b(text.encode(), digest_size=16).digest()
        if key not in self._places and key not in self._new:
            self._new[key] = marshal.dumps(compile(text, "<string>", "exec", dont_inherit=True))
        self._used.add(key)
        exec(marshal.loads(self._piece(key)), *namespaces)

    def updated(self) -> bytes:
        """Return the file's new content, or nothing if it had all that was needed."""
        if not self._new:
            return b""
        kept = {*self._places, *self._new} if len(self._places) < MAX_ENTRIES else self._used
        pieces = {key: self._piece(key) for key in kept}
        places, left = {}, sum(map(len, pieces.values()))
        for key, piece in pieces.items():
            places[key] = (left, len(piece))
            left -= len(piece)
        return b"".join((marshal.dumps(places), *pieces.values()))

    def _piece(self, key: bytes) -> bytes | memoryview:
        if key in self._new:
            return self._new[key]
        from_end, size = self._places[key]
        return self._data[-from_end:][:size]


def begin() -> None:
    vars(dataclasses)["exec"] = _Cache(_read()).exec


def end() -> None:
    """Put `exec` back, and store what was new."""
    ours = vars(dataclasses).pop("exec", None)
    if ours is not None and (data := ours.__self__.updated()):
        with contextlib.suppress(OSError):
            _write(_path(), data)


def _path() -> Path:
    return user_directories.cache() / f"dataclasses-{importlib.util.MAGIC_NUMBER.hex()}"


def _read() -> bytes:
    """Trust only a whole file that nobody else could write: under sudo, the home may be another user's."""
    try:
        with _path().open("rb") as file:
            status, crc, data = os.fstat(file.fileno()), file.read(CRC_BYTES), file.read()
    except OSError:
        return b""
    return data if status.st_uid == os.geteuid() and not status.st_mode & 0o022 and crc == _crc(data) else b""


def _write(path: Path, data: bytes) -> None:
    """Write in place: what two starts have mixed up fails the checksum."""
    parent = next(each for each in path.parents if each.exists())
    if parent.stat().st_uid == os.geteuid():
        path.parent.mkdir(parents=True, exist_ok=True)
        with os.fdopen(
            os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600), "wb"
        ) as file:
            file.write(_crc(data) + data)


def _crc(data: bytes) -> bytes:
    return zlib.crc32(data).to_bytes(CRC_BYTES)
