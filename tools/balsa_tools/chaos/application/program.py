"""Starts and stops the user's program. Nothing of it outlives this process, even after a SIGKILL."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Mapping
from pathlib import Path

from balsa_tools.chaos.probes.session_guard import SessionGuard

# The shell waits for a line, so that a fault can be armed for its session first.
_WRAPPER = 'read -r _ && exec /bin/sh -c "$0" </dev/null'
_TAIL_BYTES = 4096
_TAIL_LINES = 5


class Program:
    """One run of a shell command, in a session of its own. It begins with `release`."""

    def __init__(self, command: str, environment: Mapping[str, str], log: Path) -> None:
        self._log = log
        with log.open("wb") as output:
            self._process = subprocess.Popen(
                ["/bin/sh", "-c", _WRAPPER, command],
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                env=environment,
                bufsize=0,
                start_new_session=True,
            )
        self.session = self._process.pid
        self._guard = SessionGuard(self.session)

    def release(self) -> None:
        assert self._process.stdin is not None
        self._process.stdin.write(b"\n")

    @property
    def status(self) -> int | None:
        """Return the exit status, or None while the program runs."""
        return self._process.poll()

    def kill(self) -> None:
        self._guard.kill_session()
        self._process.communicate()

    def last_lines(self) -> list[str]:
        with self._log.open("rb") as output:
            output.seek(max(output.seek(0, os.SEEK_END) - _TAIL_BYTES, 0))
            return output.read().decode(errors="replace").splitlines()[-_TAIL_LINES:]
