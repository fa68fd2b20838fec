"""Where no registry can be reached, the containers of an image run this machine's programs. That is decided once
for an image's name in a cluster, and holds for all nodes and replicas until the next `balsa up`.

    <images>/decided/<name, percent-encoded>    {"source": "host" or "registry", "why": …, "session": …}

The first node that needs the image decides. A session is the life of the process that started this one: the
cluster's supervisor.
"""

from __future__ import annotations

import fcntl
import json
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from urllib.parse import quote, unquote

from certs.files import write_atomic

FOLDER = "decided"
HOST, REGISTRY = "host", "registry"
SESSION_VARIABLE = "BALSA_RUN"  # a supervisor names its run, which outlasts the supervisor's process


@dataclass(frozen=True, slots=True)
class Decision:
    source: str
    why: str
    session: str


class Decisions:
    def __init__(self, images: Path) -> None:
        self._folder = images / FOLDER
        self._session = os.environ.get(SESSION_VARIABLE) or session_of(os.getppid())

    def of(self, reference: str) -> Decision | None:
        """Return the decision that was recorded for an image in this session, if any."""
        found = _read(self._folder / quote(reference, safe=""))
        return found if found is not None and found.session == self._session else None

    def settle(self, reference: str, source: str, why: str = "") -> Decision:
        """Record for the whole cluster whether an image's containers run on files from a registry or on the
        host's programs, unless that was decided before. Return the decision that holds."""
        with self._exclusive_lock():
            if (known := self.of(reference)) is not None:
                return known
            made = Decision(source, why, self._session)
            write_atomic(self._folder / quote(reference, safe=""), json.dumps(asdict(made)).encode())
            return made

    @contextmanager
    def _exclusive_lock(self) -> Iterator[None]:
        self._folder.mkdir(parents=True, exist_ok=True)
        descriptor = os.open(self._folder / ".lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            yield
        finally:
            os.close(descriptor)


def on_host(images: Path, supervisor: int, session: str = "") -> dict[str, str]:
    """Return the names of the images whose containers run on the host's programs instead of the image's
    files, each with the reason."""
    session = session or session_of(supervisor)
    found = {}
    for each in sorted((images / FOLDER).glob("[!.]*")):
        decision = _read(each)
        if decision is not None and decision.source == HOST and decision.session == session:
            found[unquote(each.name)] = decision.why
    return found


def forget(images: Path, reference: str) -> None:
    """Delete the record that an image's containers run on the host's programs, because the user has now
    fetched the image."""
    with suppress(OSError):
        (images / FOLDER / quote(reference, safe="")).unlink()


def session_of(pid: int) -> str:
    """Identify a process by its PID and start time, because the PID alone is reused later."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except OSError:
        return f"{pid}"
    return f"{pid}:{fields[19]}"


def _read(file: Path) -> Decision | None:
    try:
        return Decision(**json.loads(file.read_bytes()))
    except (OSError, ValueError, TypeError):
        return None
