"""`balsa logs`: its flags, and the choice between one process's log and the merged view of `log_view`."""

from __future__ import annotations

import re
from argparse import ArgumentParser, ArgumentTypeError, Namespace

from cluster.components import COMPONENTS
from cluster.home import Home
from cluster.log_view import process_logs
from store.component.flags import parse_duration

PROCESS_TAIL = 100


def arguments(parser: ArgumentParser) -> None:
    parser.set_defaults(wrong_usage=parser.error)
    parser.epilog = (
        "With the name of one process, its log as it is. Otherwise the lines of all logs that are asked for, in "
        "the order of time and with their source before them; without a name or selection, everything. Pods that "
        "have ended are included, for as long as the journal is kept."
    )
    parser.add_argument(
        "names",
        nargs="*",
        metavar="NAME",
        help="a process, such as store-1 or supervisor; a component, such as scheduler; or a pod",
    )
    parser.add_argument(
        "-l", "--selector", default="", metavar="LABELS", help="pods with these labels: app=web"
    )
    parser.add_argument("-A", "--all-namespaces", action="store_true", help="pods of all namespaces")
    parser.add_argument(
        "--namespace", default="", metavar="NAMESPACE", help="pods of this one (default: default)"
    )
    parser.add_argument("-c", "--container", default="", metavar="NAME", help="only containers of this name")
    parser.add_argument(
        "--components", action="store_true", help="add the logs of all processes of the cluster"
    )
    parser.add_argument("-f", "--follow", action="store_true", help="continue to print new lines")
    parser.add_argument(
        "--since", type=parse_duration, metavar="DURATION", help="only lines of the last 30s, 5m or 2h"
    )
    parser.add_argument(
        "--grep", type=_pattern, default="", metavar="PATTERN", help="only lines that match it"
    )
    parser.add_argument("--timestamps", action="store_true", help="show when each line was written")
    parser.add_argument(
        "-n",
        "--tail",
        type=_lines_or_namespace,
        metavar="LINES",
        help=f"number of lines from the end (default: {PROCESS_TAIL}; with --since, all); as for kubectl, -n also "
        "takes a namespace",
    )


def run(args: Namespace) -> int:
    if isinstance(args.tail, str):
        if args.names and not args.selector and not any(map(_is_pod_or_component, args.names)):
            args.wrong_usage(
                f"{args.tail!r} is not a number of lines, and no pod {args.names[0]!r} has a log"
            )
        args.namespace, args.tail = args.tail, None
    others = (
        args.selector,
        args.all_namespaces,
        args.namespace,
        args.container,
        args.grep,
        args.timestamps,
        args.components,
    )
    if (
        len(args.names) == 1
        and args.since is None
        and not any(others)
        and not _is_pod_or_component(args.names[0])
    ):
        args.process, args.tail = args.names[0], PROCESS_TAIL if args.tail is None else args.tail
        return process_logs.run(args)
    from cluster.log_view import merge

    try:
        return merge.run(args)
    except KeyboardInterrupt:  # how following ends
        return 0


def _is_pod_or_component(name: str) -> bool:
    if "/" in name or name in COMPONENTS:
        return True
    return any(
        each.is_dir() for each in Home.find().nodes.glob(f"*/logs/*/*_{name}_*") if not each.is_symlink()
    )


def _lines_or_namespace(text: str) -> int | str:
    if text.isascii() and text.isdigit():
        return int(text)
    if re.fullmatch(r"[a-z0-9]([a-z0-9-]*[a-z0-9])?", text):
        return text
    raise ArgumentTypeError(f"{text!r} is not a number of lines")


def _pattern(text: str) -> str:
    try:
        re.compile(text.encode())
    except re.error as error:
        raise ArgumentTypeError(f"{text!r} is not a regular expression: {error}") from error
    return text
