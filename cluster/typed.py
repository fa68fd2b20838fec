"""How a command is typed here: `make up` installs `balsa` into .venv, which is on nobody's PATH, so that a message
that says `balsa down` would send its reader to a shell that answers "command not found"."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import sys
from functools import cache
from pathlib import Path

COMMANDS = (
    "up", "down", "run", "status", "kill", "pause", "resume", "why", "at", "history", "open", "logs", "export",
    "env", "kubeconfig", "image", "cloud", "net", "doctor", "dashboard", "store",
)  # fmt: skip
_NAMED = re.compile(rf"(?<![\w/.-])balsa(?= (?:{'|'.join(COMMANDS)})\b)")


def as_typed(text: str) -> str:
    """With each `balsa COMMAND` in it as it works in this shell."""
    return _NAMED.sub(lambda _: program(), text)


@cache
def program() -> str:
    """`balsa` where the shell finds this one, else its path."""
    script = Path(sys.executable).with_name("balsa")
    found = shutil.which("balsa")
    if not script.exists() or (found and Path(found).samefile(script)):
        return "balsa"
    here = Path.cwd()
    shown = script.relative_to(here) if script.is_relative_to(here) else script
    return shlex.quote(os.fspath(shown))
