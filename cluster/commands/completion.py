"""`balsa completion SHELL`: completion on the Tab key, by argcomplete.

The script that this prints runs `balsa` with the line so far in its environment, and `answer` replies.
"""

from __future__ import annotations

import contextlib
import os
from argparse import ArgumentParser, Namespace, _SubParsersAction
from collections.abc import Callable

import argcomplete

from cluster.commands import parser as parsers
from cluster.commands import selection
from cluster.components import COMPONENTS
from cluster.errors import ClusterError
from cluster.state import catalog, spec_file

HOW = {
    "bash": 'eval "$(balsa completion bash)" in ~/.bashrc',
    "zsh": 'eval "$(balsa completion zsh)" in ~/.zshrc, after compinit',
    "fish": "balsa completion fish | source in ~/.config/fish/config.fish",
}


def arguments(parser: ArgumentParser) -> None:
    parser.epilog = "To use it, put one of these lines: " + "; ".join(HOW.values()) + "."
    parser.add_argument("shell", choices=HOW, help="your shell")


def run(args: Namespace) -> int:
    print(argcomplete.shellcode(["balsa"], shell=args.shell))
    return 0


def answer() -> None:
    """Write the completions for the shell, and exit."""
    parser = parsers.for_completion(os.environ.get("COMP_LINE", "").split()[1:])
    _attach(parser)
    argcomplete.autocomplete(parser, always_complete_options=False)


def _attach(parser: ArgumentParser) -> None:
    """Give the arguments that take names their completers; all others complete files."""
    for action in parser._actions:
        if isinstance(action, _SubParsersAction):
            for each in action.choices.values():
                _attach(each)
        elif completer := COMPLETERS.get((parser.prog, action.dest)) or COMPLETERS.get(("", action.dest)):
            vars(action)["completer"] = completer


def _clusters(**_: object) -> list[str]:
    return [each.name for each in catalog.homes() if each.name]


def _processes(parsed_args: Namespace, **_: object) -> list[str]:
    with contextlib.suppress(ClusterError):
        if name := getattr(parsed_args, "cluster_name", ""):
            selection.select(name)
        _home, spec = spec_file.existing()
        return [*COMPONENTS, *(name for each in COMPONENTS.values() for name in each.processes(spec))]
    return list(COMPONENTS)


COMPLETERS: dict[tuple[str, str], Callable[..., list[str]]] = {  # by command and destination
    ("", "cluster_name"): _clusters,
    **{(f"balsa {command}", "target"): _processes for command in ("kill", "pause", "resume")},
}
