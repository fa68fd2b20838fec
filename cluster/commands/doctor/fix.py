"""`balsa doctor --fix` and `--undo`: show each command, ask, and only then call sudo."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from cluster import source, surroundings
from cluster.commands.hints import as_typed
from cluster.errors import ClusterError
from cluster.host import changes, description, obstacles
from cluster.host.obstacles import Command
from cluster.past.history_text import printable
from component_base.program import user_directories

_CHECK = """\
import sys
sys.path.insert(0, sys.argv[1])
from cluster.host import description, obstacles
print("; ".join(each.cause for each in obstacles.find(description.describe())))
"""


def fix(is_agreed: bool) -> int:
    """Remove the obstacles to running images on this machine, once the user has agreed."""
    found = obstacles.find(description.describe())
    if not found:
        print("nothing has to change: images can run here, also those that change their user")
        return 0
    if not (wanted := [each.change for each in found if each.change]):
        raise ClusterError(" ".join(obstacles.summary(found)))
    print(obstacles.summary(found)[0])
    _confirm(((f"to {each.effect}", each.do) for each in wanted), is_agreed)
    changes.make(_changes_file(), wanted)
    if left := _left():
        advice = "".join(f" {each.advice}" for each in found if each.advice)
        raise ClusterError(f"the commands succeeded, but {left}.{advice} `balsa doctor` has more")
    print(as_typed("images can run here now. `balsa doctor --undo` takes these changes back."))
    return 0


def undo(is_agreed: bool) -> int:
    if not (made := changes.recorded(_changes_file())):
        print(as_typed("`balsa doctor --fix` has changed nothing"))
        return 0
    _confirm(((f"to undo: {each.effect}", each.undo) for each in reversed(made)), is_agreed)
    changes.undo(_changes_file())
    print("the changes are undone")
    return 0


def _confirm(steps: Iterable[tuple[str, Sequence[Command]]], is_agreed: bool) -> None:
    """Print the commands, and raise ClusterError unless the user agrees to them."""
    for purpose, commands in steps:
        print("", *map(printable, (f"# {purpose}", *changes.shown(commands))), sep="\n")
    print(flush=True)
    if is_agreed:
        return
    if not sys.stdin.isatty():
        raise ClusterError("nothing was changed; without a terminal, --yes agrees to these commands")
    with suppress(EOFError):
        if input("Run these commands? [y/N] ").strip().lower() in ("y", "yes"):
            return
    raise ClusterError("nothing was changed")


def _left() -> str:
    """Name the obstacles that a new process finds. A profile of AppArmor holds only for those."""
    command = [*surroundings.launcher(), sys.executable, "-P", "-c", _CHECK, str(source.ROOT)]
    done = subprocess.run(command, capture_output=True, text=True)
    return "their effect could not be checked" if done.returncode else done.stdout.strip()


def _changes_file() -> Path:
    return user_directories.data() / "host-changes.json"
