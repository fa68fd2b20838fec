"""One file of the journal, read from its beginning: its changes, or what was there at some moment."""

from __future__ import annotations

from collections.abc import Container, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import msgspec
import zstandard

from control_plane.journal.format import (
    SUFFIX,
    BadJournal,
    Changes,
    Damaged,
    Dictionary,
    Head,
    Kind,
    frames,
)
from control_plane.journal.parts import Objects, Packed, Part
from control_plane.journal.samples import unpacker

END = 2**63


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
        try:
            for content, end in frames(self.path, read.end):
                read.end = end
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
        for part in self._new_parts():
            if only and only not in part.objects:
                continue
            names, changes, opener = part.names, part.changes, part.unpacker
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

    def state(self, revision: int = END, time_ms: int = END) -> tuple[Objects, int, int, bool]:
        """What was there when both were reached, the revision and time of the last change before, and whether
        the file ends with it. Raises BadJournal, OSError."""
        parts, end = list[Part](), (self.first, 0)
        for part in self._parts():
            if not part.is_kept and (part.end[0] > revision or part.end[1] > time_ms):
                last = part.until(revision, time_ms)
                return Objects([*parts, last]), *(last.end if last.changes.rows else end), False
            parts.append(part)
            end = end if part.is_kept else part.end
        return Objects(parts), *end, True


def segments(directory: Path) -> list[Segment]:
    """The oldest first, by time: revisions go back when a store is restored from a backup. A file without a head
    has nothing to tell. Raises BadJournal, OSError."""
    found = []
    for path in directory.glob(f"*{SUFFIX}"):
        with suppress(FileNotFoundError, Damaged):  # the oldest may just have gone
            head, _ = next(frames(path), (None, 0))
            if isinstance(head, Head):
                found.append(Segment(path, head))
    return sorted(found, key=lambda each: (each.begins_ms, each.first))
