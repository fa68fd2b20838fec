"""What can be typed after `balsa snapshot` and `balsa restore`. Apart from what they do, which takes a while to
import.
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace

from cluster.states import DEFAULT_NAME
from store.component.flags import parse_duration


def snapshot_arguments(parser: ArgumentParser) -> None:
    _name(parser)
    parser.add_argument(
        "--listen",
        action="store_true",
        help="for test suites: take `snapshot NAME` and `restore NAME SECONDS` from standard input, a line each",
    )


def restore_arguments(parser: ArgumentParser) -> None:
    parser.epilog = (
        "Objects get their former content and uid back; what was made since is deleted, and its pods end at once. "
        "Nodes, Leases, Events and the contents of volumes stay as they are."
    )
    _name(parser)
    parser.add_argument(
        "--timeout",
        type=parse_duration,
        default="60s",
        metavar="DURATION",
        help="how long to wait for pods that start again; 0: not at all (default: 60s)",
    )


def _name(parser: ArgumentParser) -> None:
    parser.add_argument(
        "name", nargs="?", default=DEFAULT_NAME, metavar="NAME", help=f"(default: {DEFAULT_NAME})"
    )


def snapshot(args: Namespace) -> int:
    from cluster.states import command

    return command.run_snapshot(args)


def restore(args: Namespace) -> int:
    from cluster.states import command

    return command.run_restore(args)
