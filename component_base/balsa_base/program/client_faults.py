"""A fault of the store's clients, as the supervisor hands it to the members, and their shared journal of it.

A client can move to another member at any time, so the members must agree on what a fault has done. They append to
one file, whose order decides: of two members that try to lose the same fault's one reply, the first entry wins. The
supervisor creates the file and deletes it, so it does not outlive the fault.
"""

from __future__ import annotations

import json
import os
from dataclasses import asdict, dataclass, field
from pathlib import Path

LOSE_REPLY, CLIENT_DELAY, CLIENT_CUT, CLIENT_DROP = "lose-reply", "client-delay", "client-cut", "client-drop"
EXPIRE_LEASE, COMPACT_WATCH = "expire-lease", "compact-watch"
DELAY_WATCH, STALE_READ = "delay-watch", "stale-read"

# A selector of clients is ALL, or one of the other words with a slash and a value. A pod's is NAMESPACE/NAME.
ALL, PID, PROGRAM, USER, POD = "all", "pid", "program", "user", "pod"

# The events of a journal. A member writes each of them at most once in its lifetime, which bounds the file.
ARMED, DISARMED = "armed", "disarmed"
TRIGGERED = "triggered"  # The moment that the fault has waited for has come.
EFFECT = "effect"  # The fault has affected a client, as `text` describes.


@dataclass(frozen=True, slots=True)
class ClientFault:
    kind: str
    journal: str  # the name of its file among the fault files, which also identifies the fault
    clients: tuple[str, ...]  # selectors
    key: str = ""  # a prefix
    delay_s: float = 0.0
    direction: str = "both"


@dataclass(frozen=True, slots=True)
class Entry:
    event: str
    pid: int  # of the member that wrote it
    text: str = ""
    revision: int = 0
    raft_index: int = 0  # A member that has applied this entry of the Raft log knows the `leases`.
    leases: list[int] = field(default_factory=list)
    client: str = ""  # If this selector is set, it narrows those of the fault.


class Journal:
    """An open journal. Opening raises OSError if the fault has ended."""

    def __init__(self, path: Path) -> None:
        self._descriptor = os.open(path, os.O_RDWR | os.O_APPEND | os.O_CLOEXEC)
        self._entries: list[Entry] = []
        self._read_bytes = 0

    def append(self, entry: Entry) -> None:
        """Append an entry in one write. Raises OSError."""
        os.write(self._descriptor, json.dumps(asdict(entry)).encode() + b"\n")

    def entries(self, event: str) -> list[Entry]:
        """Return the entries of one event that all members have written so far, in their order."""
        if new_bytes := os.fstat(self._descriptor).st_size - self._read_bytes:
            lines, end, _ = os.pread(self._descriptor, new_bytes, self._read_bytes).rpartition(b"\n")
            self._entries += (Entry(**json.loads(line)) for line in lines.splitlines())
            self._read_bytes += len(lines + end)
        return [entry for entry in self._entries if entry.event == event]

    def close(self) -> None:
        os.close(self._descriptor)
