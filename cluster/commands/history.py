"""`balsa history KIND/NAME`: every change of an object: when, who, what, and what caused it."""

from __future__ import annotations

import sys
import time
from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from datetime import datetime
from typing import Any

import orjson

from cluster.errors import ClusterError, NotRunning
from cluster.home import Home
from cluster.past import history_text, journals, kinds, moment, server
from control_plane.apiserver.past import readers
from control_plane.journal import BadJournal, Change, Journal, Moment, Reference
from control_plane.journal.catch_up import catch_up

FOLLOW_INTERVAL_S = 0.5


def arguments(parser: ArgumentParser) -> None:
    parser.add_argument("target", nargs="+", metavar="KIND/NAME", help="the object, such as deployment/web")
    parser.add_argument(
        "-n", "--namespace", help="namespace of the object (default: that of your kubeconfig)"
    )
    parser.add_argument(
        "--since", metavar="TIME", help=f"only later changes; TIME is like {moment.FORMS.lstrip('-')}"
    )
    parser.add_argument("-o", "--output", choices=["text", "json"], default="text", help="form of the output")
    parser.add_argument("-f", "--follow", action="store_true", help="go on with changes as they happen")


def run(args: Namespace) -> int:
    home = Home.find()
    if not home.journal.is_dir():
        raise NotRunning(f"there is no journal in {home.root}; `balsa up` starts a cluster that has one")
    journal = journals.of_cluster(home)
    if not args.namespace:
        context = readers.context(server.own_kubeconfig(), home.admin)
        args.namespace = context.namespace if context else "default"
    if catch_up(home.journal) is None and home.is_running():
        journals.warn(server.NOT_RECORDING)
    try:
        for path in journal.unreadable() if journal.begins() else ():
            journals.warn(f"the head of {path} is damaged; its changes are lost")
        return _show(journal, args)
    except BadJournal as error:
        raise ClusterError(f"cannot read the journal in {home.journal}: {error}") from error


def _show(journal: Journal, args: Namespace) -> int:
    target = kinds.reference(args.target, args.namespace, journal)
    since = Moment(**moment.parse(args.since, datetime.now().astimezone())) if args.since else Moment(0, 0)
    news = journal.follow(since, of=target)
    found = next(news)
    if not found and not args.follow:
        raise ClusterError(_nothing(journal, target, bool(args.since)))
    _print(journal, found, args.output)
    while args.follow:
        time.sleep(FOLLOW_INTERVAL_S)
        _print(journal, next(news), args.output)
    return 0


def _print(journal: Journal, changes: Sequence[Change], output: str) -> None:
    for change, cause in journal.with_causes(changes):
        if output == "json":
            print(orjson.dumps(document(change, cause), default=str).decode())
        else:
            print(history_text.lines(change, cause))
    sys.stdout.flush()


def document(change: Change, cause: Change | None) -> dict[str, Any]:
    """Build one line of `-o json`."""
    found: dict[str, Any] = {
        "time": history_text.rfc3339(change.time_ms),
        "resourceVersion": str(change.revision),
        "object": change.object._asdict(),
        "type": change.kind.name,
        "user": change.user,
        "verb": change.verb,
        "agent": change.agent,
        "differences": [each._asdict() for each in change.differences()],
    }
    if change.cause:
        found["cause"] = {"resourceVersion": str(change.cause)}
        if cause is not None:
            found["cause"] |= {"object": cause.object._asdict(), "user": cause.user, "verb": cause.verb}
    return found


def _nothing(journal: Journal, target: Reference, since: bool) -> str:
    begins = journal.begins()
    if begins is None:
        return journal.why_empty()
    where = f" in the namespace {target.namespace}" if target.namespace else ""
    what = f"{target.resource} {target.name!r}{where}"
    if since:
        return f"{what} has not changed since then"
    return f"the journal has no change of {what}; it begins at {history_text.local(begins.time_ms)}"
