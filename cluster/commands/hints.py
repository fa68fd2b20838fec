"""Spell the commands that messages suggest so that they work in the reader's shell.

`make up` installs `balsa` into .venv, which is on nobody's PATH: a plain `balsa down` would be "command not found".
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import sys
from functools import cache, partial
from pathlib import Path

from cluster.commands import COMMANDS, COMPONENT_NAMES, selection
from cluster.home import HOME_VARIABLE, NAME_VARIABLE, Home
from component_base.program import manual

_NAMES = (*(command.name for command in COMMANDS), *COMPONENT_NAMES)
# These patterns are compiled at their first use.
_NAMED = rf"(?<![\w/.'\"-])(?<!usage: )balsa(?= ({'|'.join(_NAMES)})(?![\w-]))"
_QUOTED_LINE = r"\s*\| "
_OPEN_QUOTE = r"""(?<!\S)('[^']*|"(?!\$\()[^" ][^"]*)$"""
_CLOSING_QUOTE = r"""['"](?!\w)"""
_END_OF_COMMAND = r"[`;,)|]|&&| -- |\. |$"
_OWN_SELECTION = r" --(name|all)\b"
_ASSIGNED = rf"({HOME_VARIABLE}|{NAME_VARIABLE})=('[^']*'|\S)* $"
# `run` and `test-operator` create a cluster of their own, and `join` is typed on another machine.
_NOT_ABOUT_THIS_CLUSTER = (*selection.ABOUT_ALL, "run", "test-operator", "join")


def as_typed(text: str, cluster_name: str = "") -> str:
    """Rewrite each `balsa COMMAND` in a message so that it works in the user's shell: with the program's path
    if it is not on the PATH, and with the flag that names the current cluster if that is needed. An installed
    Balsa also gives the full path of a page of its manual, since the user has no checkout.

    The user's own text stays as it is: a value in quotation marks, and a line of a log after `| `. Rewriting a
    message twice changes nothing more. Pass `cluster_name` if the message is about another cluster."""
    spelled = partial(_spelled, cluster_name or selection.chosen_name())
    return "\n".join(
        line if re.match(_QUOTED_LINE, line) else re.sub(_NAMED, spelled, manual.located(line))
        for line in text.split("\n")
    )


def with_cluster_name(text: str) -> str:
    """Rewrite a message with `as_typed` if the user has named a cluster, and else return it unchanged."""
    return as_typed(text) if selection.chosen_name() else text


def _spelled(name: str, found: re.Match[str]) -> str:
    before, after = found.string[: found.start()], found.string[found.end() :]
    if re.search(_OPEN_QUOTE, before) and re.search(_CLOSING_QUOTE, after):
        return found[0]
    arguments = re.split(_END_OF_COMMAND, after, maxsplit=1)[0]
    names_its_own = re.search(_ASSIGNED, before) or re.search(_OWN_SELECTION, arguments)
    is_named = name and not names_its_own and _is_about_a_cluster(arguments.split())
    return f"{program()} --name {shlex.quote(name)}" if is_named else program()


def _is_about_a_cluster(words: list[str]) -> bool:
    if words[0] == "store":  # `balsa store` with only flags runs a member
        return len(words) > 1 and not words[1].startswith("-") and words[1] not in ("serve", "certs")
    return words[0] not in (*_NOT_ABOUT_THIS_CLUSTER, *COMPONENT_NAMES)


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
