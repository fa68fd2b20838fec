"""Write docs/reference/flags.md from the commands' parsers: `python -m tests.packaging.flag_tables`."""

from collections.abc import Iterable, Iterator
from pathlib import Path

from balsa_tools.commands import COMMANDS
from balsa_tools.commands.parser import _parsers

PAGE = Path(__file__).resolve().parents[2] / "docs/reference/flags.md"
_HEAD = """\
# Commands and flags

<!-- Do not edit: `python -m tests.packaging.flag_tables` writes this page from the parsers. -->

This page lists all commands, and the names of the settings of `balsa up`. Run `balsa COMMAND --help` for the flags
of any command or [component](configuration.md#component-flags), with their values and defaults.

Commands exit with 0 on success, 1 on an error, 2 on invalid usage and 130 when interrupted. If a command uses
other exit statuses, its `--help` describes them."""


def render() -> str:
    """Return the text that the page should have."""
    commands = ((f"`balsa {command.name}`", command.help) for command in COMMANDS)
    blocks = [
        _HEAD,
        _table("Command", "Description", commands),
        "## balsa up",
        _table("Subject", "Flags", _flags_of_up()),
    ]
    return "\n\n".join(blocks) + "\n"


def _flags_of_up() -> Iterator[tuple[str, str]]:
    """Yield the title of each group in `balsa up --help`, with the names of the group's flags."""
    parser = _parsers(["up"])[1]["up"]
    for group in parser._action_groups:
        actions = [action for action in group._group_actions if action.dest != "help"]
        flags = [f"`{flag}`" for action in actions for flag in action.option_strings]
        if flags and group.title:
            title = "general" if group is parser._optionals else group.title
            yield title[0].upper() + title[1:], ", ".join(flags)


def _table(left: str, right: str, rows: Iterable[tuple[str, str]]) -> str:
    lines = (f"| {name} | {meaning} |" for name, meaning in rows)
    return "\n".join([f"| {left} | {right} |", "|---|---|", *lines])


if __name__ == "__main__":
    PAGE.write_text(render())
