"""Notices edits of the files behind a cluster file, for `balsa up --watch`.

watchdog's threads run in a child, because the command itself forks and enters namespaces. The child writes the path
of each change into a pipe.
"""

from __future__ import annotations

import fcntl
import os
import select
import signal
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path

from watchdog import events
from watchdog.observers import Observer
from watchdog.observers.api import BaseObserver
from watchdog.observers.polling import PollingObserver

from cluster.application.watched import Watched
from cluster.errors import ClusterError
from node import forks, linux

_QUIET_S = 0.05  # an editor saves several files, or one in several steps
_MAX_SETTLING_S = 10.0
_MAX_PATHS = 10_000  # of more changes, only the folder that is watched is noted
_READ_BYTES = 65536
_CHANGES: list[type[events.FileSystemEvent]] = [
    *(events.FileCreatedEvent, events.FileModifiedEvent, events.FileDeletedEvent, events.FileMovedEvent),
    *(events.DirCreatedEvent, events.DirDeletedEvent, events.DirMovedEvent),
    getattr(
        events, "FileAttribEvent", events.FileModifiedEvent
    ),  # chmod, which watchdog 6 calls a modification
]


class Edits:
    """The changes that have not been taken yet. Its methods raise ClusterError if the child has ended."""

    def __init__(self) -> None:
        self._watched, self._places = Watched(), list[Path]()
        self._has_lost_a_place = False
        self._changed: dict[Path, None] = {}
        self._pid, self._pipe, self._rest = 0, -1, b""

    def follow(self, watched: Watched) -> None:
        """Watch these files from now on. A folder that was made again is watched again."""
        places = watched.places()
        if (watched, places) == (self._watched, self._places) and not self._has_lost_a_place:
            return
        self._has_lost_a_place = False
        reader, writer = os.pipe()
        pid = forks.start(partial(_observe, watched, writer))
        os.close(writer)
        os.read(reader, 1)  # the new child watches before the old one ends
        if self._pid:
            self._read(0)
        self.close()
        self._watched, self._places, self._pid, self._pipe, self._rest = watched, places, pid, reader, b""

    def are_waiting(self) -> bool:
        self._read(0)
        return bool(self._changed)

    def take(self) -> tuple[list[Path], float]:
        """Wait until files have changed and are saved whole. Return them, and the time of the last change."""
        while not self._changed:
            self._read(None)
        first_s = last_s = time.monotonic()
        while time.monotonic() - first_s < _MAX_SETTLING_S:
            if not self._read(_QUIET_S) and not any(map(_is_being_written, self._changed)):
                break
            last_s = time.monotonic()
        changed, self._changed = list(self._changed), {}
        self._has_lost_a_place |= not set(changed).isdisjoint(self._places)
        return changed, last_s

    def close(self) -> None:
        if self._pid:
            os.kill(self._pid, signal.SIGKILL)
            os.waitpid(self._pid, 0)
            os.close(self._pipe)
            self._pid = 0

    def _read(self, timeout_s: float | None) -> bool:
        if not select.select([self._pipe], [], [], timeout_s)[0]:
            return False
        if not (data := os.read(self._pipe, _READ_BYTES)):
            raise ClusterError("the process that watches the files has ended")
        *paths, self._rest = (self._rest + data).split(b"\0")
        found: Iterable[Path] = (Path(os.fsdecode(each)) for each in paths)
        self._changed |= dict.fromkeys(found if len(self._changed) < _MAX_PATHS else self._places)
        return True


def _is_being_written(path: Path) -> bool:
    """Tell whether a process has a file open for writing. The kernel then refuses a read lease."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW)
    except OSError:
        return False
    try:
        fcntl.fcntl(descriptor, fcntl.F_SETSIG, signal.SIGURG)  # a writer would otherwise kill us with SIGIO
        fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_RDLCK)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    finally:
        os.close(descriptor)
    return False


def _observe(watched: Watched, pipe: int) -> None:
    linux.prctl(linux.PR_SET_PDEATHSIG, signal.SIGKILL)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    reporter = _Reporter(watched, pipe)
    with reporter.starting:
        try:
            observer = _started(Observer(), watched, reporter)
        except OSError as error:
            os.write(2, f"warning: files are polled each second, which costs CPU time: {error}\n".encode())
            observer = _started(PollingObserver(), watched, reporter)
        os.write(pipe, b"\0")
    observer.join()


def _started(observer: BaseObserver, watched: Watched, reporter: _Reporter) -> BaseObserver:
    for each in watched.places():
        observer.schedule(reporter, str(each), recursive=each in watched.paths, event_filter=_CHANGES)
    try:
        observer.start()
    except OSError:
        observer.stop()
        raise
    return observer


class _Reporter(events.FileSystemEventHandler):
    def __init__(self, watched: Watched, pipe: int) -> None:
        self._watched, self._pipe = watched, pipe
        self.starting = threading.Lock()  # the pipe's first byte says that the child is ready

    def on_any_event(self, event: events.FileSystemEvent) -> None:
        for each in map(Path, map(os.fsdecode, filter(None, (event.src_path, event.dest_path)))):
            if self._watched.has(each) and not _is_own_output(each):
                with self.starting:
                    os.write(self._pipe, bytes(each) + b"\0")


def _is_own_output(path: Path) -> bool:
    with suppress(OSError):
        return any(os.path.samestat(path.stat(), os.fstat(each)) for each in (1, 2))
    return False
