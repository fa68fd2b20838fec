"""The flags and argument types that the commands of `balsa store` share. Keys and values keep their bytes."""

import os
import re
from argparse import ArgumentParser, ArgumentTypeError
from collections.abc import Awaitable, Callable
from contextlib import suppress

from balsa_base.program import go_flags
from balsa_store.client import etcdctl_flags
from balsa_store.client.client import REQUEST_TIMEOUT_S

_INT64_END = 2**63


def add_action(
    parser: ArgumentParser,
    act: Callable[..., Awaitable[int | None]],
    changes: bool = False,
    has_table: bool = False,
) -> None:
    """Make this the parser of a command that `act` carries out. `changes` says that the command changes keys."""
    parser.set_defaults(
        act=act, force=False, changes=changes, prepare=None, only_looks=False, refuse=parser.error
    )
    add = parser.add_argument
    formats = ("simple", "json", "table") if has_table else ("simple", "json")
    add("-w", "--write-out", choices=formats, default="simple", help="the output's format")
    add("--hex", action="store_true", help="print keys and values as hexadecimal escapes")
    if changes:
        add("--force", action="store_true", help="allow changes to keys that Kubernetes owns")
    _add_connection(parser)


def add_question(parser: ArgumentParser, act: Callable[..., Awaitable[None]]) -> None:
    """Make this the parser of a command about the store's clients, which does not count as one of them."""
    parser.set_defaults(act=act, changes=False, prepare=None, only_looks=True, hex=False)
    parser.add_argument(
        "-w", "--write-out", choices=("simple", "json"), default="simple", help="the output's format"
    )
    _add_connection(parser)


def _add_connection(parser: ArgumentParser) -> None:
    group = parser.add_argument_group("connection")
    add = group.add_argument
    add("--member", default="", metavar="NAME", help="ask only this member, such as store-2")
    etcdctl_flags.add(group, REQUEST_TIMEOUT_S)


def add_range(parser: ArgumentParser) -> None:
    parser.add_argument("key", type=os.fsencode)
    add = parser.add_mutually_exclusive_group().add_argument
    add("range_end", type=os.fsencode, nargs="?", help="the first key after the range")
    add("--prefix", action="store_true", help="all keys that begin with the key")
    add("--from-key", action="store_true", help="all keys greater than or equal to the key")


def number(text: str) -> int:
    """Parse the value of a flag. Like etcdctl, this reads 010 as 8 here, and as 10 in other arguments."""
    with suppress(ValueError):
        if 0 <= (value := go_flags.integer(text)) < _INT64_END:
            return value
    raise ArgumentTypeError(f"{text!r} is not a whole number from 0 to 2^63 - 1")


def decimal(text: str) -> int:
    if not text.isdecimal() or int(text) >= _INT64_END:
        raise ArgumentTypeError(f"{text!r} is not a whole number from 0 to 2^63 - 1")
    return int(text)


def lease_id(text: str) -> int:
    if not re.fullmatch(r"[0-9a-fA-F]+", text) or int(text, 16) >= _INT64_END:
        raise ArgumentTypeError(f"{text!r} is not the hexadecimal ID of a lease")
    return int(text, 16)
