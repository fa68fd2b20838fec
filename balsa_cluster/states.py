"""Notes states of a cluster and brings them back, through a `balsa` command that stays: it answers faster than one
that has to start."""

from __future__ import annotations

import json
import subprocess
import threading

from balsa_cluster.balsa import Balsa
from balsa_cluster.errors import BalsaError, CommandFailed

CLOSE_TIMEOUT_S = 5.0


class States:
    def __init__(self, balsa: Balsa) -> None:
        self._balsa = balsa
        self._process: subprocess.Popen[str] | None = None
        self._in_use = threading.Lock()

    def prepare(self) -> None:
        """Start the command now, so that it has loaded its code when it is first asked."""
        with self._in_use:
            self._process = self._process or self._start()

    def ask(self, *words: str) -> int:
        """How many objects were noted, or written. Raises BalsaError."""
        with self._in_use:
            process = self._process = self._process or self._start()
            assert process.stdin is not None
            assert process.stdout is not None
            try:
                print(*words, file=process.stdin, flush=True)
                line = process.stdout.readline()
            except OSError:
                line = ""
        if not line:
            self.close()
            raise BalsaError("`balsa snapshot` has ended; is the cluster still there?")
        answer = json.loads(line)
        if "error" in answer:
            raise CommandFailed(f"balsa {words[0]}: {answer['error']}")
        return int(answer["objects"])

    def close(self) -> None:
        with self._in_use:
            process, self._process = self._process, None
        if process is None:
            return
        with process:  # which closes its input, and so ends it
            try:
                process.communicate(timeout=CLOSE_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                process.kill()

    def _start(self) -> subprocess.Popen[str]:
        """In a session of its own: Ctrl-C is for the tests, which may have something to bring back."""
        return subprocess.Popen(
            [*self._balsa.words, "snapshot", "--listen"],
            env=self._balsa.environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
