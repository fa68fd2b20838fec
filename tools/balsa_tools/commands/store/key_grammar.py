"""The arguments of `balsa store put`, `get` and `del`, and the parts that the other commands share with them.

Scripts run these three in loops, so they start without the other commands' parsers and modules. Keys and values
keep their bytes.
"""

from __future__ import annotations

import os
import re
import sys
from argparse import ArgumentParser, ArgumentTypeError, Namespace, _SubParsersAction
from collections.abc import Awaitable, Callable
from contextlib import suppress

from balsa_base.program import go_flags
from balsa_launcher.store_access import REQUEST_TIMEOUT_S
from balsa_store.client import etcdctl_flags
from balsa_tools.commands.store import keys

_INT64_END = 2**63
_MAX_VALUE_BYTES = 32 * 1024 * 1024  # no member can be set to take more


def arguments(parser: ArgumentParser) -> _SubParsersAction[ArgumentParser]:
    actions = parser.add_subparsers(dest="action", required=True, metavar="COMMAND", title="commands")
    add_put(add_action(actions, "put", "write a key", keys.put, changes=True))
    add_get(add_action(actions, "get", "read a key or a range of keys", keys.get))
    add_delete(add_action(actions, "del", "delete a key or a range of keys", keys.delete, changes=True))
    return actions


def add_action(
    actions: _SubParsersAction[ArgumentParser],
    name: str,
    text: str,
    act: Callable[..., Awaitable[int | None]],
    changes: bool = False,
    alias: str = "",
    has_table: bool = False,
) -> ArgumentParser:
    parser = actions.add_parser(
        name,
        help=text,
        description=f"{text[0].upper()}{text[1:]}.",
        allow_abbrev=False,
        aliases=[alias] if alias else [],
    )
    parser.set_defaults(
        act=act, force=False, changes=changes, prepare=None, only_looks=False, refuse=parser.error
    )
    add = parser.add_argument
    formats = ("simple", "json", "table") if has_table else ("simple", "json")
    add("-w", "--write-out", choices=formats, default="simple", help="the output's format")
    add("--hex", action="store_true", help="print keys and values as hexadecimal escapes")
    if changes:
        add("--force", action="store_true", help="allow changes to keys that Kubernetes owns")
    add_connection(parser)
    return parser


def add_connection(parser: ArgumentParser) -> None:
    group = parser.add_argument_group("connection")
    add = group.add_argument
    add("--member", default="", metavar="NAME", help="ask only this member, such as store-2")
    etcdctl_flags.add(group, REQUEST_TIMEOUT_S)


def add_put(parser: ArgumentParser) -> None:
    add = parser.add_argument
    add("key", type=os.fsencode)
    add("value", type=os.fsencode, nargs="?", help="default: the standard input")
    add(
        "--lease",
        type=lease_id,
        default=0,
        metavar="ID",
        help="delete the key when this lease expires or is revoked",
    )
    add("--prev-kv", action="store_true", help="print the previous key and value")
    add("--ignore-value", action="store_true", help="keep the key's value")
    add("--ignore-lease", action="store_true", help="keep the key's lease")
    parser.set_defaults(prepare=_read_value)


def _read_value(args: Namespace) -> None:
    if args.value is None and not args.ignore_value:
        args.value = sys.stdin.buffer.read(_MAX_VALUE_BYTES + 1)
        if not 0 < len(args.value) <= _MAX_VALUE_BYTES:
            args.refuse("give a value, as an argument or as 1 byte to 32 MiB on the standard input")


def add_range(parser: ArgumentParser) -> None:
    parser.add_argument("key", type=os.fsencode)
    add = parser.add_mutually_exclusive_group().add_argument
    add("range_end", type=os.fsencode, nargs="?", help="the first key after the range")
    add("--prefix", action="store_true", help="all keys that begin with the key")
    add("--from-key", action="store_true", help="all keys greater than or equal to the key")


def add_get(parser: ArgumentParser) -> None:
    add_range(parser)
    add = parser.add_argument
    add(
        "--consistency",
        choices=("l", "s"),
        default="l",
        help="l for linearizable, or s for serializable, which may be stale",
    )
    add("--rev", type=number, default=0, metavar="N", help="as of this revision")
    add("--limit", type=number, default=0, metavar="N", help="maximum number of keys")
    add("--order", type=str.upper, choices=("ASCEND", "DESCEND"), help="sort order")
    add(
        "--sort-by",
        type=str.upper,
        choices=("CREATE", "KEY", "MODIFY", "VALUE", "VERSION"),
        default="KEY",
        help="field to sort by",
    )
    for field, verb in (("create", "created"), ("mod", "last modified")):
        for bound, side in (("min", "or later"), ("max", "or earlier")):
            add(
                f"--{bound}-{field}-rev",
                type=number,
                default=0,
                metavar="N",
                help=f"only keys {verb} at revision N {side}",
            )
    only = parser.add_mutually_exclusive_group().add_argument
    only("--keys-only", action="store_true", help="leave the values out")
    only("--print-value-only", action="store_true", help="leave the keys out")
    only("--count-only", action="store_true", help="print only the number of keys")


def add_delete(parser: ArgumentParser) -> None:
    add_range(parser)
    parser.add_argument("--prev-kv", action="store_true", help="print the deleted keys")
    parser.add_argument(
        "--range", action="store_true", help="ignored; accepted for compatibility with etcdctl"
    )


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
