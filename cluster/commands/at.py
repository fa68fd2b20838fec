"""`balsa at TIME COMMAND…`: run a command that reads the cluster as it was.

The process that serves the past is started when it is first asked for, by the supervisor where there is one, since
that has its code in memory; it stays for some minutes, so that the next command waits for nothing. Therefore
nothing is imported here that one does not need to ask it."""

from __future__ import annotations

import fcntl
import os
import shlex
import sys
from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime

from cluster import control
from cluster.errors import ClusterError, NotRunning
from cluster.home import Home
from cluster.past import moment, server

EXAMPLE = "balsa at -10m kubectl get pods -A"
IDLE_TIMEOUT = "10m"
USAGE = f"""\
usage: balsa at TIME COMMAND...

Run a command that reads the cluster as it was: kubectl, or whatever else uses $KUBECONFIG.
Nothing can be changed there. TIME is like {moment.FORMS}.

Examples:
  {EXAMPLE}
  balsa at 14:05:30 kubectl describe deployment web
  balsa at -1h kubectl get configmap settings -o yaml | kubectl apply -f -
"""


def main(words: Sequence[str]) -> int:
    """Replace this process with the command, pointed at the past state. Raises ClusterError."""
    if not words or words[0] in ("-h", "--help"):
        print(USAGE, end="", file=sys.stdout if words else sys.stderr)
        return 0 if words else 2
    wanted = moment.parse(words[0], datetime.now().astimezone())
    command = list(words[2:] if words[1:2] == ["--"] else words[1:])
    if not command:
        command = _shell(words[0])
    home = Home.find()
    answer = _ask(home, {**wanted, "pid": os.getpid(), "kubeconfig": server.own_kubeconfig()})
    if answer.get("warning"):
        print(f"warning: {answer['warning']}", file=sys.stderr)
    elif answer.get("is_behind") and home.is_running():
        print(f"warning: {server.NOT_RECORDING}", file=sys.stderr)
    os.environ |= {"KUBECONFIG": answer["kubeconfig"], "KUBECACHEDIR": str(home.past / "cache")}
    sys.stdout.flush()
    try:
        os.execvp(command[0], command)
    except OSError as error:
        raise ClusterError(f"cannot run {shlex.quote(command[0])}: {error.strerror}") from error


def _shell(text: str) -> list[str]:
    """Return the user's shell as the command. Raises ClusterError without a terminal."""
    if not (sys.stdin.isatty() and sys.stdout.isatty()):
        raise ClusterError(f"no command is given; example: {EXAMPLE}")
    print(
        f"kubectl reads the state of {text} in this shell, and changes nothing. `exit` ends it.",
        file=sys.stderr,
    )
    return [os.environ.get("SHELL") or "/bin/sh"]


def _ask(home: Home, wanted: server.Message) -> server.Message:
    """Ask the server of past states, and start it if none runs. Raises ClusterError."""
    try:
        return server.ask(home.past, wanted)
    except server.NoServer:
        pass
    if not home.journal.is_dir():
        raise NotRunning(f"there is no journal in {home.root}; `balsa up` starts a cluster that has one")
    home.past.mkdir(mode=0o700, exist_ok=True)
    lock = os.open(home.past / "lock", os.O_RDWR | os.O_CREAT, 0o600)
    fcntl.flock(lock, fcntl.LOCK_EX)  # of several commands one starts it
    try:
        return server.ask(home.past, wanted)
    except server.NoServer:
        (home.past / server.CONTROL).unlink(missing_ok=True)
        pid = _start(home)
        return server.ask_new(home.past, pid, home.log_of(server.PROGRAM), wanted)
    finally:
        os.close(lock)


def _start(home: Home) -> int:
    from cluster.past import journals

    encryption = journals.encryption_config(home)
    argv = [
        f"--directory={home.past}",
        f"--journal-directory={home.journal}",
        f"--journal-key-file={home.pki / 'journal.key'}",
        f"--idle-timeout={IDLE_TIMEOUT}",
        f"--kubeconfig={home.admin}",
        *([f"{journals.ENCRYPTION_FLAG}{encryption}"] if encryption else []),
    ]
    if home.control.exists():
        with suppress(NotRunning):
            return int(control.call(home, {"op": "start", "program": server.PROGRAM, "argv": argv})["pid"])
    from cluster.supervisor import fork  # with all of its code to come

    home.logs.mkdir(exist_ok=True)  # what `balsa export` has written has none
    return fork.start(
        server.PROGRAM, argv, home.log_of(server.PROGRAM), (), title=server.PROGRAM, outlives=True
    )
