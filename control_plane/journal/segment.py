"""One file of the journal, read from its beginning: its changes, or what was there at some moment."""

from __future__ import annotations

from collections.abc import Container, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import msgspec
import zstandard

from control_plane.journal.format import (
    SUFFIX,
    BadJournal,
    Changes,
    Dictionary,
    Head,
    Kind,
    Sealed,
    frames,
    head_of,
)
from control_plane.journal.samples import unpacker
from control_plane.journal.sealing import NoKey, Seal

HEAD_BYTES = 256
END = 2**63
KEPT, DELETED = int(Kind.KEPT), int(Kind.DELETED)  # compared for each of a hundred thousand rows


class Packed(msgspec.Struct, frozen=True, gc=False):
    """A value where it lies in the journal."""

    data: memoryview
    start: int
    size: int
    sealed: int
    unpacker: zstandard.ZstdDecompressor
    revision: int

    def value(self, name: str, seal: Seal | None) -> bytes:
        """As the store had it. Raises NoKey, BadJournal."""
        packed = bytes(self.data[self.start : self.start + self.size])
        if self.sealed == Sealed.AS_STORED:
            return packed
        if self.sealed == Sealed.BY_JOURNAL:
            if seal is None or not packed:
                raise NoKey(f"{name} is sealed, and there is no key for it")
            packed = seal.open(packed, name)
        try:
            value: bytes = self.unpacker.decompress(packed)
        except zstandard.ZstdError as error:
            raise BadJournal(f"{name} at revision {self.revision} is damaged: {error}") from error
        return value


class Entry(msgspec.Struct, frozen=True, gc=False):
    """A row with its names. `value` None: deleted."""

    object: str
    revision: int
    time_ms: int
    kind: int
    user: str
    verb: str
    agent: str
    cause: int
    value: Packed | None


class Part(NamedTuple):
    """A frame of changes, and what it takes to read it."""

    names: list[str]
    changes: Changes
    unpacker: zstandard.ZstdDecompressor


@dataclass(slots=True)
class _Read:
    """How far a file was read, and what counts from there on."""

    end: int = 0
    names: list[str] = field(default_factory=list)
    opener: zstandard.ZstdDecompressor = field(default_factory=unpacker)


class Segment:
    """`first` and `begins_ms` are the revision and the time of which it has everything."""

    def __init__(self, path: Path, head: Head) -> None:
        self.path = path
        self.first, self.begins_ms = head.revision, head.time_ms
        self._known: list[Part] = []
        self._read = _Read()

    def _new_parts(self) -> Iterator[Part]:
        """Those that were not read yet. Raises BadJournal, OSError."""
        read = self._read
        with self.path.open("rb") as file:
            began = file.seek(read.end)
            data = file.read()
        try:
            for content, end in frames(data):
                read.end = began + end
                match content:
                    case Head():
                        read.names, read.opener = [], unpacker()
                    case Dictionary():
                        read.opener = unpacker(content.data)
                    case Changes():
                        read.names.extend(content.names)
                        yield Part(read.names, content, read.opener)
        except BadJournal as error:
            raise BadJournal(f"{self.path.name}: {error}") from error

    def _parts(self) -> Iterator[Part]:
        """All of them. They stay in memory, for the next state that is asked for."""
        yield from self._known
        for part in self._new_parts():
            self._known.append(part)
            yield part

    def entries(self, only: str = "", at: Container[int] = ()) -> Iterator[Entry]:
        """The rows that were not read yet: all, those of one object, or those at some revisions. Raises BadJournal,
        OSError."""
        for names, changes, opener in self._new_parts():
            revision = time_ms = start = 0
            for more, later, name, kind, user, verb, agent, cause, size in changes.rows:
                revision += more
                time_ms += later
                begin, start = start, start + (size >> 2)
                if (only and names[name] != only) or (at and revision not in at):
                    continue
                value = Packed(changes.data, begin, size >> 2, size & 3, opener, revision)
                yield Entry(
                    names[name],
                    revision,
                    time_ms,
                    kind,
                    names[user],
                    names[verb],
                    names[agent],
                    revision - cause if cause else 0,
                    None if kind == Kind.DELETED else value,
                )

    def state(self, revision: int = END, time_ms: int = END) -> tuple[dict[str, Packed], int, int, bool]:
        """What was there when both were reached, the revision and time of the last change before, and whether
        the file ends with it. Raises BadJournal, OSError."""
        there: dict[str, _Place] = {}
        last, last_ms = self.first, 0
        for part in self._parts():
            names = part.names
            now = now_ms = start = 0
            for more, later, name, kind, _, _, _, _, size in part.changes.rows:
                now += more
                now_ms += later
                if kind != KEPT:
                    if now > revision or now_ms > time_ms:
                        return _packed(there), last, last_ms, False
                    last, last_ms = now, now_ms
                if kind == DELETED:
                    there.pop(names[name], None)
                else:
                    there[names[name]] = (part, start, size, now)
                start += size >> 2
        return _packed(there), last, last_ms, True


def segments(directory: Path) -> list[Segment]:
    """The oldest first, by time: revisions go back when a store is restored from a backup. A file without a head
    has nothing to tell. Raises BadJournal, OSError."""
    found = []
    for path in directory.glob(f"*{SUFFIX}"):
        with (
            suppress(FileNotFoundError),
            path.open("rb", buffering=0) as file,
        ):  # the oldest may just have gone
            head = head_of(file.read(HEAD_BYTES))
            if head is not None:
                found.append(Segment(path, head))
    return sorted(found, key=lambda each: (each.begins_ms, each.first))


_Place = tuple[Part, int, int, int]  # start, size as in its row, revision


def _packed(there: dict[str, _Place]) -> dict[str, Packed]:
    return {
        name: Packed(part.changes.data, start, size >> 2, size & 3, part.unpacker, revision)
        for name, (part, start, size, revision) in there.items()
    }
