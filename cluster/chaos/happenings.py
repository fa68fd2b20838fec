"""Tells which processes end and start and who leads, from the logs of this machine, as they are written.

The logs have the exact times, whoever has killed a process, and they are there also while the supervisor is not.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

import orjson

from cluster.home import Home

ENDED, STARTED, ELECTED, TOOK_OVER, LEASED = "ended", "started", "elected", "took over", "leased"
_KINDS = {
    "process ended": ENDED,
    "process ended for good": ENDED,
    "leader": ELECTED,
    "took over from a supervisor that has ended": TOOK_OVER,
    "became leader": LEASED,
}
_LOGS = ("supervisor.log", "store-*.log", "scheduler-*.log", "*controller-manager-*.log")
_LINE = re.compile(r"(\S+Z) [A-Z]+ \S+ ([^=]*?)((?: \w+=.*)?)")
_FIELD = re.compile(r' (\w+)=(?:"([^"]*)"|(\S*))')
_MAX_READ_BYTES = 1024 * 1024  # of one log at a time
_SUCCESSOR_S = 2.0  # the end of the store's leader waits so long to be told together with its successor
_REORDER_S = 0.3  # the supervisor may log an end after the members have logged the election that it caused


@dataclass(frozen=True, slots=True)
class Happening:
    """Something that a process did, at a Unix time. `detail` is how it ended, or the Lease that it took."""

    at: float
    kind: str
    process: str
    detail: str = ""
    term: int = 0


class LogReader:
    """Follows the logs from their present ends."""

    def __init__(self, home: Home) -> None:
        self._home = home
        self._positions: dict[Path, tuple[int, int]] = {}  # the inode, and the bytes that were read
        for path in self._paths():
            with suppress(OSError):
                self._positions[path] = (path.stat().st_ino, path.stat().st_size)

    def news(self) -> list[Happening]:
        found = (_parse(line) for path in self._paths() for line in self._new_lines(path))
        return [each for each in found if each]

    def _paths(self) -> list[Path]:
        return [path for each in _LOGS for path in self._home.logs.glob(each)]

    def _new_lines(self, path: Path) -> list[str]:
        with suppress(OSError):
            status = path.stat()
            inode, position = self._positions.get(path, (0, 0))
            if inode != status.st_ino or position > status.st_size:  # the log was rotated
                position = 0
            with path.open("rb") as file:
                file.seek(position)
                data = file.read(_MAX_READ_BYTES)
            whole = data if len(data) == _MAX_READ_BYTES else data[: data.rfind(b"\n") + 1]
            self._positions[path] = (status.st_ino, position + len(whole))
            return whole.decode(errors="replace").splitlines()
        return []


def _parse(line: str) -> Happening | None:
    with suppress(ValueError, KeyError):
        if found := _LINE.fullmatch(line):
            fields = {name: quoted or plain for name, quoted, plain in _FIELD.findall(found[3])}
            fields |= {"ts": found[1], "msg": found[2]}
        else:
            fields = orjson.loads(line) if line.startswith("{") else {}
        kind, at = _KINDS[fields["msg"]], datetime.fromisoformat(fields["ts"]).timestamp()
        process = fields.get("process") or fields.get("leader") or fields.get("identity") or "supervisor"
        if process != "none":  # as the leader, while an election goes on
            return Happening(
                at, kind, process, fields.get("how") or fields.get("lease", ""), int(fields.get("term", 0))
            )
    return None


class Narrator:
    """Puts happenings into sentences, in the order of their times. Pure."""

    def __init__(self, leader: str, term: int) -> None:
        """Begin with the store's present leader and term."""
        self._leader, self._term = leader, term
        self._waiting: list[Happening] = []

    def tell(self, news: list[Happening], now: float) -> Iterator[tuple[Happening, str]]:
        """Take what has happened, and yield what can be told by now."""
        self._waiting = sorted([*self._waiting, *news], key=lambda each: each.at)
        while self._waiting and (first := self._waiting[0]).at + _REORDER_S <= now:
            end = self._find(ENDED, first.at + _REORDER_S)
            if first.kind == ELECTED and first.term > self._term and end is not None:
                first = end
            if first.kind != ENDED or first.process != self._leader:
                text = self._describe(first)
            elif election := self._find(ELECTED, first.at + _SUCCESSOR_S):
                after = f" after {election.at - first.at:.2f} s" if election.at > first.at else ""
                text = f"{first.process} (leader) {_ending(first.detail)}; {election.process} leads{after}"
                self._leader, self._term = election.process, election.term
            elif now < first.at + _SUCCESSOR_S:
                return
            else:
                text, self._leader = f"{first.process} (leader) {_ending(first.detail)}", ""
            self._waiting.remove(first)
            if text:
                yield first, text

    def _find(self, kind: str, until: float) -> Happening | None:
        """Find the end of the present leader, or the election of a later one."""
        for each in self._waiting:
            is_news = each.term > self._term if kind == ELECTED else each.process == self._leader
            if each.kind == kind and each.at <= until and is_news:
                return each
        return None

    def _describe(self, happening: Happening) -> str:
        process = happening.process
        if happening.kind == ELECTED:
            if happening.term <= self._term:  # each member logs it
                return ""
            self._leader, self._term = process, happening.term
            return f"{process} leads the store, in term {happening.term}"
        return {
            ENDED: f"{process} {_ending(happening.detail)}",
            STARTED: f"{process} was started again",
            TOOK_OVER: "the supervisor has ended, and its standby has taken over",
            LEASED: f"{process} holds the Lease {happening.detail}",
        }[happening.kind]


def _ending(how: str) -> str:
    return {"SIGKILL": "was killed", "hung": "hung, and was killed", "ended": "ended"}.get(
        how, f"ended with {how}"
    )
