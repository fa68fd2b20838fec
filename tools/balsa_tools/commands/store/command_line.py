"""Parses a command line by etcdctl's rules, which differ from those of argparse.

A flag may stand before, between or after the other words. A switch may have a value, as in `--prefix=true`.
The word after any other flag is its value, whatever it looks like. All words after `--` stay as they are.
"""

from __future__ import annotations

import os
import re
import shutil
from argparse import ArgumentParser, Namespace, _SubParsersAction
from collections.abc import Iterator, Sequence

from balsa_tools.commands import suggestions

# argparse drops the word `--` wherever it stands. This replacement is no key or value that a user has.
_DASHES = f"\0{os.urandom(16).hex()}"
_TRUE = ("1", "t", "T", "true", "True", "TRUE")
_FALSE = ("0", "f", "F", "false", "False", "FALSE")
# Unlike etcdctl, Balsa has always accepted `put counter -1` and `put note "- a b"`.
_LIKE_NO_FLAG = re.compile(r"-|-\d*\.?\d+|[^ ]* .*", re.DOTALL)


def parse(parser: ArgumentParser, words: Sequence[str], args: Namespace) -> Namespace:
    """Parse the words after `balsa store` into `args`. A usage error exits with status 2."""
    rest = list(words)
    parser = _find_command(parser, rest, args)
    flags, positionals, verbatim = _split(parser, iter(rest))
    command = verbatim if parser.get_default("runs_after_dashes") else None
    if command is None:
        positionals += verbatim or ()
    elif not positionals and len(command) == 1:  # A key that begins with a dash needs `--` too.
        positionals, command = command, None
    elif not positionals:
        parser.error("the key has to stand before --, and the command after it")
    elif not command:
        parser.error("a command has to follow --")
    elif shutil.which(command[0]) is None:
        parser.exit(1, f"{parser.prog}: cannot find the command {command[0]!r}\n")
    protected = [_DASHES if word == "--" else word for word in positionals]
    args, unknown = parser.parse_known_args([*flags, "--", *protected] if protected else flags, args)
    if unknown:
        parser.error(f"unrecognized arguments: {' '.join(unknown).replace(_DASHES, '--')}")
    vars(args).update({name: _restored(value) for name, value in vars(args).items()})
    if command:
        args.command = command
    return args


def _find_command(parser: ArgumentParser, words: list[str], args: Namespace) -> ArgumentParser:
    """Remove the command's name, such as `lease grant`, from the words, and return its parser."""
    commands = next((action for action in parser._actions if isinstance(action, _SubParsersAction)), None)
    if commands is None:
        return parser
    position = suggestions.store_command_position(words)
    if position is None:
        parser.error(f"a command is required: {', '.join(commands.choices)}")
    name = words.pop(position)
    if name in suggestions.HELP_FLAGS:
        parser.print_help()
        parser.exit()
    if name == "help":
        words.append("--help")
        return _find_command(parser, words, args)
    if name not in commands.choices:
        parser.exit(
            2, f"{parser.prog}: {suggestions.for_store_command(parser.prog, name, commands.choices)}\n"
        )
    setattr(args, commands.dest, name)
    return _find_command(commands.choices[name], words, args)


def _split(parser: ArgumentParser, words: Iterator[str]) -> tuple[list[str], list[str], list[str] | None]:
    """Return the flags, the other words before `--`, and the words after `--` if there is one."""
    flags: list[str] = []
    positionals: list[str] = []
    for word in words:
        if word == "--":
            return flags, positionals, list(words)
        is_known_flag = word.partition("=")[0] in parser._option_string_actions
        if not word.startswith("-") or (_LIKE_NO_FLAG.fullmatch(word) and not is_known_flag):
            positionals.append(word)
        else:
            flags = _with_flag(parser, flags, word, words)
    return flags, positionals, None


def _with_flag(parser: ArgumentParser, flags: list[str], word: str, following: Iterator[str]) -> list[str]:
    known = parser._option_string_actions
    name, equals, value = word.partition("=")
    if name not in known and word[:2] in known and known[word[:2]].nargs != 0:
        name, equals, value = word[:2], "=", word[2:]  # This is a short flag with its value, as in `-wjson`.
    if name not in known:
        parser.error(f"unrecognized arguments: {name}{suggestions.similar(name, known)}")
    action = known[name]
    if action.nargs != 0:
        if (given := value if equals else next(following, None)) is None:
            parser.error(f"argument {name}: expected one argument")
        return [*flags, f"{action.option_strings[-1]}={_DASHES if given == '--' else given}"]
    if not equals or value in _TRUE:
        return [*flags, name]
    if value not in _FALSE:
        parser.error(f"argument {name}: {value!r} is neither true nor false")
    if (negated := f"--no-{name[2:]}") in action.option_strings:
        return [*flags, negated]
    return [flag for flag in flags if flag not in action.option_strings]


def _restored(value: object) -> object:
    if isinstance(value, list):
        return list(map(_restored, value))
    if isinstance(value, bytes):
        return b"--" if value == _DASHES.encode() else value
    return "--" if value == _DASHES else value
