"""The arguments of `balsa store put` and its siblings. Keys and values keep their bytes."""

from __future__ import annotations

import os
import re
from argparse import ArgumentParser, ArgumentTypeError, _SubParsersAction
from collections.abc import Awaitable, Callable

from cluster.commands.store import keys, leases
from cluster.store_access import REQUEST_TIMEOUT_S
from component_base.program.flags import parse_duration

_INT64_END = 2**63


def arguments(parser: ArgumentParser) -> None:
    actions = parser.add_subparsers(dest="action", required=True, metavar="ACTION")
    _put(_action(actions, "put", "write a key", keys.put, changes=True))
    _get(_action(actions, "get", "read a key or a range of keys", keys.get))
    _delete(_action(actions, "del", "delete a key or a range of keys", keys.delete, changes=True))
    _watch(_action(actions, "watch", "print each change, also while members fail", keys.watch))
    _lease(actions.add_parser("lease", help="grant, renew and revoke leases"))
    _lock(
        _action(
            actions, "lock", "hold a lock until Ctrl-C, or while a command runs", leases.lock, changes=True
        )
    )


def _action(
    actions: _SubParsersAction[ArgumentParser],
    name: str,
    text: str,
    act: Callable[..., Awaitable[int | None]],
    changes: bool = False,
) -> ArgumentParser:
    parser = actions.add_parser(
        name, help=text, description=f"{text[0].upper()}{text[1:]}.", allow_abbrev=False
    )
    parser.set_defaults(act=act, force=False, refuse=parser.error)
    add = parser.add_argument
    add("--member", default="", metavar="NAME", help="ask only this member, such as store-2")
    add("-w", "--write-out", choices=("simple", "json"), default="simple", help="the output's format")
    add("--hex", action="store_true", help="print keys and values as hexadecimal escapes")
    add(
        "--command-timeout",
        type=_timeout_s,
        default=REQUEST_TIMEOUT_S,
        metavar="DURATION",
        help="of a request (default: 5s)",
    )
    if changes:
        add("--force", action="store_true", help="change Kubernetes' own keys too")
    return parser


def _put(parser: ArgumentParser) -> None:
    add = parser.add_argument
    add("key", type=os.fsencode)
    add("value", type=os.fsencode, nargs="?", help="default: the standard input")
    add("--lease", type=_lease_id, default=0, metavar="ID", help="delete the key when this lease ends")
    add("--prev-kv", action="store_true", help="print the key as it was before")
    add("--ignore-value", action="store_true", help="keep the key's value")
    add("--ignore-lease", action="store_true", help="keep the key's lease")


def _range(parser: ArgumentParser) -> None:
    parser.add_argument("key", type=os.fsencode)
    add = parser.add_mutually_exclusive_group().add_argument
    add("range_end", type=os.fsencode, nargs="?", help="the first key after the range")
    add("--prefix", action="store_true", help="all keys that begin with the key")
    add("--from-key", action="store_true", help="all keys from the key on")


def _get(parser: ArgumentParser) -> None:
    _range(parser)
    add = parser.add_argument
    add("--consistency", choices=("l", "s"), default="l", help="linearizable, or serializable: maybe stale")
    add("--rev", type=_number, default=0, metavar="N", help="as of this revision")
    add("--limit", type=_number, default=0, metavar="N", help="at most so many keys")
    add("--order", type=str.upper, choices=("ASCEND", "DESCEND"), help="the direction of the order")
    add(
        "--sort-by",
        type=str.upper,
        choices=("CREATE", "KEY", "MODIFY", "VALUE", "VERSION"),
        default="KEY",
        help="its field",
    )
    only = parser.add_mutually_exclusive_group().add_argument
    only("--keys-only", action="store_true", help="leave the values out")
    only("--print-value-only", action="store_true", help="leave the keys out")
    only("--count-only", action="store_true", help="print only the number of keys")


def _delete(parser: ArgumentParser) -> None:
    _range(parser)
    parser.add_argument("--prev-kv", action="store_true", help="print the deleted keys")


def _watch(parser: ArgumentParser) -> None:
    _range(parser)
    parser.add_argument("--rev", type=_number, default=0, metavar="N", help="begin at this revision")
    parser.add_argument("--prev-kv", action="store_true", help="print each key as it was before too")


def _lease(parser: ArgumentParser) -> None:
    actions = parser.add_subparsers(dest="lease_action", required=True, metavar="ACTION")
    _action(actions, "grant", "create a lease", leases.grant).add_argument(
        "ttl", type=_number, help="in seconds"
    )
    _action(actions, "list", "list all leases", leases.list_all)
    revoke = _action(actions, "revoke", "end a lease, and delete its keys", leases.revoke, changes=True)
    left = _action(actions, "timetolive", "print the time that a lease has left", leases.time_to_live)
    left.add_argument("--keys", action="store_true", help="print its keys too")
    renew = _action(actions, "keep-alive", "renew a lease until Ctrl-C", leases.keep_alive)
    renew.add_argument("--once", action="store_true", help="renew it once")
    for each in (revoke, left, renew):
        each.add_argument("id", type=_lease_id, help="in hexadecimal, as grant prints it")


def _lock(parser: ArgumentParser) -> None:
    parser.add_argument("lock", type=os.fsencode, metavar="LOCK")
    parser.add_argument(
        "command", nargs="*", help="it gets ETCD_LOCK_KEY and ETCD_LOCK_REV; its flags need -- first"
    )
    parser.add_argument(
        "--ttl", type=_number, default=10, metavar="SECONDS", help="how long a dead holder keeps it"
    )


def _number(text: str) -> int:
    if not text.isdecimal() or int(text) >= _INT64_END:
        raise ArgumentTypeError(f"{text!r} is not a whole number from 0 to 2^63 - 1")
    return int(text)


def _lease_id(text: str) -> int:
    if not re.fullmatch(r"[0-9a-fA-F]+", text) or int(text, 16) >= _INT64_END:
        raise ArgumentTypeError(f"{text!r} is not the hexadecimal ID of a lease")
    return int(text, 16)


def _timeout_s(text: str) -> float:
    if (seconds := parse_duration(text)) <= 0:
        raise ArgumentTypeError(f"{text!r} is not above 0s")
    return seconds
