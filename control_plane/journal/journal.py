"""The whole journal, for readers: beside the server that writes it, or without one."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import takewhile
from pathlib import Path

from control_plane.journal.change import Change, Decrypt, Object, Reference, decode
from control_plane.journal.format import BadJournal, Kind, Sealed
from control_plane.journal.parts import Objects, Packed
from control_plane.journal.sealing import NoKey, Seal
from control_plane.journal.segment import END, Entry, Segment, segments


@dataclass(frozen=True, slots=True)
class Moment:
    """The state after the last change that is neither later than `revision` nor than `time_ms`."""

    revision: int = END
    time_ms: int = END


START, NOW = Moment(0, 0), Moment()


@dataclass(frozen=True, slots=True)
class State:
    """`objects` are by `str(Reference)`. `is_last`: the journal has no later change."""

    revision: int
    time_ms: int
    objects: Objects
    is_last: bool


class Journal:
    """`key_file` opens Secrets, and `decrypt` what is encrypted in the store; without them these stay closed. The
    file of the last state that was asked for stays in memory."""

    def __init__(self, directory: Path, key_file: Path | None = None, decrypt: Decrypt | None = None) -> None:
        self.directory = directory
        self._decrypt = decrypt
        self._last: Segment | None = None
        self._key_file = key_file
        self._seal: Seal | None = None

    @property
    def seal(self) -> Seal | None:
        """None: there is no key, or nothing was sealed yet."""
        if self._seal is None and self._key_file is not None:
            with suppress(NoKey):
                self._seal = Seal.load(self._key_file)
        return self._seal

    def changes(
        self, since: Moment = START, until: Moment = NOW, of: Reference | None = None
    ) -> Iterator[Change]:
        """Those after `since`, up to `until`, in order; `of` one object, or of all. Raises BadJournal, OSError."""
        return self._changes(self._within(since, until), {}, since, until, of)

    def follow(self, since: Moment = START, of: Reference | None = None) -> Iterator[list[Change]]:
        """Without end: each step gives the changes that were written since the step before, and reads only those.
        Raises BadJournal, OSError."""
        before: dict[str, Packed] = {}
        reading: list[Segment] = []
        while True:
            if reading:
                last = reading[-1]
                later = (each for each in self.segments() if each.begins_ms >= last.begins_ms)
                reading = [last if each.path == last.path else each for each in later]
            else:
                reading = self._within(since, NOW)
            yield list(self._changes(reading, before, since, NOW, of))

    def _changes(
        self,
        files: Iterable[Segment],
        before: dict[str, Packed],
        since: Moment,
        until: Moment,
        of: Reference | None,
    ) -> Iterator[Change]:
        for segment in files:
            for entry in segment.entries(str(of) if of is not None else ""):
                last = before.get(entry.object)
                if entry.value is None:
                    before.pop(entry.object, None)
                else:
                    before[entry.object] = entry.value
                if entry.kind == Kind.KEPT or _is_at_most(entry.revision, entry.time_ms, since):
                    continue
                if not _is_at_most(entry.revision, entry.time_ms, until):
                    return
                yield self._change(entry, last)

    def at(self, revisions: Collection[int]) -> Iterator[Change]:
        """The changes with these revisions, without what was there before them. Raises BadJournal, OSError."""
        if revisions:
            for segment in self._within(Moment(min(revisions) - 1), Moment(max(revisions))):
                for entry in segment.entries(at=revisions):
                    if entry.kind != Kind.KEPT:
                        yield self._change(entry, None)

    def with_causes(self, changes: Collection[Change]) -> list[tuple[Change, Change | None]]:
        """Each with the change that woke its author, where the journal has it. Raises BadJournal, OSError."""
        known = {each.revision: each for each in self.at({each.cause for each in changes if each.cause})}
        pairs = ((each, known.get(each.cause)) for each in changes)
        # A store that was restored from a backup uses revisions a second time.
        return [(each, cause if cause and cause.time_ms <= each.time_ms else None) for each, cause in pairs]

    def read(self, name: str, packed: Packed) -> Object:
        """One object of a state. Raises NoKey, BadJournal."""
        value = packed.value(name, self.seal)
        if packed.sealed != Sealed.AS_STORED:
            return decode(value)
        if self._decrypt is None:
            raise NoKey(f"{name} is encrypted as in the store, and there is no key for it")
        return decode(self._decrypt(name, value))

    def all_named(self, start: str) -> Iterator[Change]:
        """Every state of the objects whose names start so, the newest first. Raises BadJournal, OSError."""
        for segment in reversed(self.segments()):
            found = [each for each in segment.entries() if each.value and each.object.startswith(start)]
            yield from (self._change(each, None) for each in reversed(found))

    def _change(self, entry: Entry, before: Packed | None) -> Change:
        return Change(
            entry.revision,
            entry.time_ms,
            Reference.parse(entry.object),
            Kind(entry.kind),
            entry.user,
            entry.verb,
            entry.agent,
            entry.cause,
            before,
            entry.value,
            self.read,
        )

    def state(self, moment: Moment = NOW) -> State:
        """Raises BadJournal for a moment before the journal begins, OSError."""
        files = self.segments()
        for segment in reversed(files):
            begins = Moment(segment.first, segment.begins_ms)
            if begins.revision <= moment.revision and begins.time_ms <= moment.time_ms:
                if self._last is None or self._last.path != segment.path:
                    self._last = segment
                there, revision, time_ms, is_last = self._last.state(moment.revision, moment.time_ms)
                return State(revision, max(time_ms, begins.time_ms), there, is_last and segment is files[-1])
        raise BadJournal("the journal is empty" if not files else "the journal begins later")

    def begins(self) -> Moment | None:
        """None: there is nothing in it. Raises BadJournal, OSError."""
        files = self.segments()
        return Moment(files[0].first, files[0].begins_ms) if files else None

    def segments(self) -> list[Segment]:
        """The oldest first."""
        return segments(self.directory)

    def _within(self, since: Moment, until: Moment) -> list[Segment]:
        """The last one that begins before `since`, and those after it that begin before `until`."""
        files = self.segments()
        earlier = (at for at, each in enumerate(files) if _is_at_most(each.first, each.begins_ms, since))
        later = files[max(earlier, default=0) :]
        return list(takewhile(lambda each: _is_at_most(each.first, each.begins_ms, until), later))


def _is_at_most(revision: int, time_ms: int, moment: Moment) -> bool:
    return revision <= moment.revision and time_ms <= moment.time_ms
