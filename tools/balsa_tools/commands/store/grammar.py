"""The arguments of all commands of `balsa store`. Those of `put`, `get` and `del` come from `key_grammar`."""

from __future__ import annotations

import os
from argparse import ArgumentParser, _SubParsersAction
from collections.abc import Awaitable, Callable
from functools import partial

from balsa_base.program.flags import parse_duration
from balsa_tools.commands import STORE_PROGRAMS
from balsa_tools.commands.store import (
    clients,
    endpoints,
    key_grammar,
    keys,
    leases,
    locks,
    members,
    record,
    transactions,
)
from balsa_tools.commands.store.key_grammar import (
    add_action,
    add_connection,
    add_delete,
    add_get,
    add_put,
    add_range,
    decimal,
    lease_id,
    number,
)

_ELECTION_TTL_S = 60


def arguments(parser: ArgumentParser) -> None:
    actions = key_grammar.arguments(parser)
    _watch(add_action(actions, "watch", "print changes to keys, continuing through failovers", keys.watch))
    _txn(
        add_action(
            actions, "txn", "run a transaction read from standard input", transactions.run, changes=True
        )
    )
    _lease(_group(actions, "lease", "grant, renew and revoke leases"))
    _lock(
        add_action(
            actions, "lock", "hold a lock until Ctrl-C, or while a command runs", locks.lock, changes=True
        )
    )
    _elect(add_action(actions, "elect", "take part in an election, or observe it", locks.elect, changes=True))
    _compact(
        add_action(
            actions, "compact", "discard the history before a revision", keys.compact, alias="compaction"
        )
    )
    _clients(_question(actions, "clients", "list the connected clients, busiest first", clients.clients))
    _with_balsa(_question(actions, "watches", "list who watches which keys, and who lags", clients.watches))
    _question(actions, "locks", "list who holds each lock, and who waits", clients.locks).add_argument(
        "lock", type=os.fsencode, nargs="?", metavar="LOCK", help="only this lock or election"
    )
    _requests(_question(actions, "requests", "print the requests that clients have sent", record.requests))
    _history(_question(actions, "history", "print who has changed a key, when, and to what", record.history))
    _member(_group(actions, "member", "list the members"))
    _endpoint(_group(actions, "endpoint", "show the status or the health of each endpoint"))
    _alarm(_group(actions, "alarm", "list or disarm alarms"))
    move = add_action(
        actions, "move-leader", "transfer the leadership to another member", members.move_leader
    )
    move.add_argument("successor", metavar="MEMBER", help="the new leader's name or hexadecimal ID")
    for name, text in STORE_PROGRAMS.items():
        actions.add_parser(name, help=text)
    parser._action_groups.reverse()  # The help begins with the commands.
    parser.epilog = (
        "`balsa store COMMAND --help` shows the flags of a command. With only flags and no command, `balsa store` "
        "runs a member; `balsa store serve --help` lists those flags."
    )


def _group(
    actions: _SubParsersAction[ArgumentParser], name: str, text: str
) -> _SubParsersAction[ArgumentParser]:
    return actions.add_parser(name, help=text).add_subparsers(
        dest=f"{name}_action", required=True, metavar="COMMAND"
    )


def _question(
    actions: _SubParsersAction[ArgumentParser], name: str, text: str, act: Callable[..., Awaitable[None]]
) -> ArgumentParser:
    """Add a command about the store's clients, which does not count as one of them."""
    parser = actions.add_parser(
        name, help=text, description=f"{text[0].upper()}{text[1:]}.", allow_abbrev=False
    )
    parser.set_defaults(act=act, changes=False, prepare=None, only_looks=True, hex=False)
    parser.add_argument(
        "-w", "--write-out", choices=("simple", "json"), default="simple", help="the output's format"
    )
    add_connection(parser)
    return parser


def _watch(parser: ArgumentParser) -> None:
    add_range(parser)
    parser.add_argument("--rev", type=number, default=0, metavar="N", help="begin at this revision")
    parser.add_argument("--prev-kv", action="store_true", help="also print the previous key and value")
    parser.set_defaults(runs_after_dashes=True, command=[])
    parser.epilog = (
        "`balsa store watch KEY -- COMMAND` runs the command for each change, with the variables ETCD_WATCH_KEY, "
        "ETCD_WATCH_VALUE, ETCD_WATCH_EVENT_TYPE and ETCD_WATCH_REVISION."
    )


def _txn(parser: ArgumentParser) -> None:
    parser.add_argument("-i", "--interactive", action="store_true", help="print a prompt before each section")
    parser.epilog = (
        'The input has three sections: comparisons such as `mod("key") > "0"`, the get, put and del requests for '
        "success, and those for failure. Each section ends with an empty line."
    )
    requests = transactions.RequestParser(add_help=False)
    actions = requests.add_subparsers(dest="action")
    for name, add_arguments in (("put", add_put), ("get", add_get), ("del", add_delete)):
        add_arguments(actions.add_parser(name, add_help=False))
    parser.set_defaults(prepare=partial(transactions.read, requests))


def _lease(actions: _SubParsersAction[ArgumentParser]) -> None:
    add_action(actions, "grant", "create a lease", leases.grant).add_argument(
        "ttl", type=decimal, help="in seconds"
    )
    add_action(actions, "list", "list all leases", leases.list_all)
    revoke = add_action(actions, "revoke", "revoke a lease, and delete its keys", leases.revoke, changes=True)
    left = add_action(actions, "timetolive", "print the time that a lease has left", leases.time_to_live)
    left.add_argument("--keys", action="store_true", help="print its keys too")
    renew = add_action(actions, "keep-alive", "renew a lease until Ctrl-C", leases.keep_alive)
    renew.add_argument("--once", action="store_true", help="renew it once")
    for each in (revoke, left, renew):
        each.add_argument("id", type=lease_id, help="in hexadecimal, as grant prints it")


def _lock(parser: ArgumentParser) -> None:
    parser.add_argument("lock", type=os.fsencode, metavar="LOCK")
    parser.set_defaults(proposal=b"")
    parser.add_argument(
        "command",
        nargs="*",
        help="command to run, with ETCD_LOCK_KEY and ETCD_LOCK_REV set; put -- before it if it has flags",
    )
    parser.add_argument(
        "--ttl",
        type=number,
        default=10,
        metavar="SECONDS",
        help="seconds until the lock is released if its holder dies",
    )


def _elect(parser: ArgumentParser) -> None:
    parser.add_argument("lock", type=os.fsencode, metavar="ELECTION")
    add = parser.add_mutually_exclusive_group(required=True).add_argument
    add("proposal", type=os.fsencode, nargs="?", help="the value that observers see while this command leads")
    add("-l", "--listen", action="store_true", help="print each leader instead of taking part")
    parser.set_defaults(ttl=_ELECTION_TTL_S, command=[])


def _compact(parser: ArgumentParser) -> None:
    parser.add_argument("revision", type=decimal)
    parser.add_argument("--physical", action="store_true", help="wait until the space is freed")


def _with_balsa(parser: ArgumentParser) -> None:
    parser.add_argument(
        "--all", action="store_true", help="include Balsa's own processes, such as the API servers"
    )


def _clients(parser: ArgumentParser) -> None:
    _with_balsa(parser)
    add = parser.add_argument
    add(
        "--since",
        metavar="TIME",
        help="count from TIME, such as 5m, and include clients that have left (default: 10s)",
    )
    add("--sort-by", choices=("requests", "latency"), default="requests", help="what to put first")


def _requests(parser: ArgumentParser) -> None:
    add = parser.add_argument
    add("key", type=os.fsencode, nargs="?", help="only requests that concern this key")
    _of_the_past(parser, "requests")
    add("--client", default="", metavar="WHO", help="only of this program, PID, pod, address or user/NAME")
    add(
        "--slower-than",
        type=parse_duration,
        default=0.0,
        metavar="DURATION",
        help="only slow ones, such as 100ms",
    )
    add("--failed", action="store_true", help="only those that failed, or whose client got no reply")
    _with_balsa(parser)


def _history(parser: ArgumentParser) -> None:
    parser.add_argument("key", type=os.fsencode)
    _of_the_past(parser, "changes")
    parser.set_defaults(other_keys=())


def _of_the_past(parser: ArgumentParser, what: str) -> None:
    add = parser.add_argument
    add("--prefix", action="store_true", help="all keys that begin with the key")
    add("--since", metavar="TIME", help=f"only {what} after TIME, such as 5m or 14:05:30")
    add(
        "--limit",
        type=number,
        default=100,
        metavar="N",
        help=f"only the last N {what}; 0 means all (default: 100)",
    )
    add("-f", "--follow", action="store_true", help=f"continue to print new {what}")


def _member(actions: _SubParsersAction[ArgumentParser]) -> None:
    parser = add_action(actions, "list", "list the members", members.list_all, has_table=True)
    parser.add_argument(
        "--consistency",
        choices=("l", "s"),
        default="l",
        help="l for linearizable, or s for serializable, which works without a quorum",
    )


def _endpoint(actions: _SubParsersAction[ArgumentParser]) -> None:
    for parser in (
        add_action(
            actions,
            "status",
            "show the size and the Raft state of each endpoint",
            endpoints.status,
            has_table=True,
        ),
        add_action(
            actions,
            "health",
            "check that each endpoint has a quorum and no alarm",
            endpoints.health,
            has_table=True,
        ),
    ):
        parser.add_argument(
            "--cluster", action="store_true", help="ask every member, not only the given endpoints"
        )


def _alarm(actions: _SubParsersAction[ArgumentParser]) -> None:
    add_action(actions, "list", "list the alarms", members.list_alarms)
    add_action(actions, "disarm", "disarm all alarms", members.disarm)
