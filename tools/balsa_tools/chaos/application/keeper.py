"""The process that runs a user's shell command for `Program`, and that outlives none of its descendants.

The keeper leads a session, and adopts every orphan below it. So it also finds a process that has left the session.
It takes one order from each line of its input, and answers with one line for each event:

    {"command": …, "environment": …}   start a shell      →  its exit status, when it has ended
    null                               kill everything    →  null, when nothing is left

The input ends when Balsa closes it or dies, even by a SIGKILL. The keeper then kills everything, and exits.
"""

import json
import os
import signal
import sys
from contextlib import suppress

from balsa_base.program import process_table
from balsa_node import linux

_STDOUT = 1
_STDERR = 2


class _Keeper:
    def __init__(self) -> None:
        self._shell: int | None = None

    def start(self, command: str, environment: dict[str, str]) -> None:
        self._shell = os.posix_spawn(
            "/bin/sh",
            ["/bin/sh", "-c", command],
            environment,
            file_actions=[
                (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0),
                (os.POSIX_SPAWN_DUP2, _STDERR, _STDOUT),
            ],
            setpgroup=0,  # A script's `kill 0` must not reach the keeper.
            setsigmask=(),
            setsigdef=(signal.SIGPIPE, signal.SIGXFSZ),
        )

    def kill(self) -> None:
        self._shell = None
        process_table.kill_descendants(os.getpid())

    def reap(self, *_: object) -> None:
        with suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                if ended[0] == self._shell:
                    _answer(os.waitstatus_to_exitcode(ended[1]))


def main() -> None:
    linux.prctl(linux.PR_SET_CHILD_SUBREAPER, 1)
    keeper = _Keeper()
    signal.signal(signal.SIGCHLD, keeper.reap)
    try:
        for line in sys.stdin:
            # A shell that ends at once must not be reaped before its PID is known.
            signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])
            if (order := json.loads(line)) is None:
                keeper.kill()
                _answer(None)
            else:
                keeper.start(**order)
            signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGCHLD])
    finally:
        keeper.kill()


def _answer(event: int | None) -> None:
    with suppress(BrokenPipeError):  # Balsa has died, so the input ends too.
        os.write(_STDOUT, json.dumps(event).encode() + b"\n")
