"""Runs a command, and knows when all the processes that it has started have ended.

The command stays in the process group of `balsa`, so it keeps the terminal and the shell's job control. `balsa`
becomes a subreaper, so it also finds a process whose parent has ended, or that has left the group.
"""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress

from cluster.supervisor import process_table
from node import linux

_STOP_GRACE_S = 5.0  # The time between SIGTERM and SIGKILL.
_POLL_S = 0.05


async def run(command: Sequence[str], variables: Mapping[str, str]) -> int:
    """Run a command with additional variables, and return its exit status once all its processes have ended.

    A cancellation stops the processes, and takes effect only after they have ended. Raises OSError.
    """
    loop, child_ended = asyncio.get_running_loop(), asyncio.Event()
    loop.add_signal_handler(signal.SIGCHLD, child_ended.set)
    tree = _Tree(command, variables)
    try:
        while tree.living():
            await child_ended.wait()
            child_ended.clear()
    finally:
        loop.remove_signal_handler(signal.SIGCHLD)
        await _stop(tree)
    return tree.exit_status()


class _Tree:
    def __init__(self, command: Sequence[str], variables: Mapping[str, str]) -> None:
        linux.prctl(linux.PR_SET_CHILD_SUBREAPER, 1)
        # A shell can leave children to the program that replaces it, for example for `> >(tee log)`.
        self._inherited = process_table.descendants(os.getpid())
        # An argument such as `<(sort list)` names a descriptor of the shell. Python's own are not inherited.
        self._first = subprocess.Popen(command, env={**os.environ, **variables}, close_fds=False)

    def living(self) -> list[int]:
        """Reap the processes that have ended, and list the others."""
        while True:
            pids = process_table.descendants(os.getpid())
            if self._inherited:
                foreign = {*self._inherited, *process_table.descendants(*self._inherited)}
                pids = [pid for pid in pids if pid not in foreign]
            # A process that has ended may have started another one after the list was read.
            if not sum(map(self._reap, pids)):
                return pids

    def exit_status(self) -> int:
        status = self._first.wait()
        return status if status >= 0 else 128 - status

    def _reap(self, pid: int) -> bool:
        if pid == self._first.pid and self._first.returncode is None:
            return self._first.poll() is not None
        with suppress(ChildProcessError):
            return os.waitpid(pid, os.WNOHANG)[0] == pid
        return False


async def _stop(tree: _Tree) -> None:
    """Send SIGTERM only once, so that a script can start programs to clean up, and later SIGKILL."""
    _send(tree.living(), signal.SIGTERM)
    kill_at = time.monotonic() + _STOP_GRACE_S
    while pids := tree.living():
        if time.monotonic() >= kill_at:
            _send(pids, signal.SIGKILL)
        with suppress(asyncio.CancelledError):
            await asyncio.sleep(_POLL_S)


def _send(pids: Sequence[int], number: signal.Signals) -> None:
    for pid in pids:
        with suppress(ProcessLookupError, PermissionError):  # A process under sudo can only be waited for.
            os.kill(pid, number)
