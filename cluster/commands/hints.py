"""Spell the commands that messages suggest so that they work in the reader's shell.

`make up` installs `balsa` into .venv, which is on nobody's PATH: a plain `balsa down` would be "command not found".
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import sys
from functools import cache
from pathlib import Path

from cluster.commands import COMMANDS, COMPONENT_NAMES, selection
from cluster.home import HOME_VARIABLE, NAME_VARIABLE, Home
from component_base.program import manual

_NAMES = (*(command.name for command in COMMANDS), *COMPONENT_NAMES)
_NAMED = rf"(?<![\w/.-])balsa(?= ({'|'.join(_NAMES)})(?![\w-]))"  # compiled at its first use


def as_typed(text: str) -> str:
    """Rewrite each `balsa COMMAND` in a message so that it works in the user's shell: with the program's path
    if it is not on the PATH, and with the flag that names the current cluster if that is needed. An installed
    Balsa also gives the full path of a page of its manual, since the user has no checkout."""
    return re.sub(_NAMED, lambda found: program() + _name_flag(found[1]), manual.located(text))


def _name_flag(command: str) -> str:
    is_about_one = command not in selection.ABOUT_ALL and command not in COMPONENT_NAMES
    return f" --name {selection.typed_name}" if selection.typed_name and is_about_one else ""


@cache
def program() -> str:
    """Return `balsa` if the shell finds this installation under that name, else its path."""
    script = Path(sys.executable).with_name("balsa")
    found = shutil.which("balsa")
    if not script.exists() or (found and Path(found).samefile(script)):
        return "balsa"
    here = Path.cwd()
    shown = script.relative_to(here) if script.is_relative_to(here) else script
    return shlex.quote(os.fspath(shown))


def home_assignment(home: Home) -> str:
    """Return the shell assignment that points a command at this cluster."""
    if home.name:
        return f"{NAME_VARIABLE}={home.name}"
    return f"{HOME_VARIABLE}={shlex.quote(str(home.root))}"
