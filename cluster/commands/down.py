"""`balsa down`: stop the cluster, and with --delete remove its data."""

from __future__ import annotations

import os
from argparse import ArgumentParser, Namespace

from cluster import stop
from cluster.commands.hints import as_typed, home_assignment
from cluster.errors import ClusterError, NotRunning
from cluster.home import HOME_VARIABLE, Home
from cluster.past import server as past_server
from cluster.state import kubeconfigs, layout, spec_file
from cluster.supervisor import network


def arguments(parser: ArgumentParser) -> None:
    parser.epilog = (
        "Without --delete, this stops the cluster that `balsa status` shows. With --delete, it "
        f"accepts only a cluster in .balsa in the working directory, or in ${HOME_VARIABLE}."
    )
    parser.add_argument(
        "--delete",
        action="store_true",
        help="delete the cluster with all its data; other files in the directory are kept",
    )
    parser.add_argument(
        "--now",
        action="store_true",
        help="kill containers at once; otherwise they get preStop hook, stop signal and up to 5 seconds",
    )


def run(args: Namespace) -> int:
    home = Home.resolve() if args.delete else Home.find()
    if args.delete:
        _check_deletable(home)
    was_running = stop.stop(home, args.now)
    past_server.end(home.past)
    if layout.is_removable(home):
        network.clean_leftovers(home)
    print(f"stopped the cluster in {home.root}" if was_running else f"no cluster is running in {home.root}")
    if args.delete:
        _delete(home)
    return 0


def _check_deletable(home: Home) -> None:
    """Raise NotRunning, before anything is stopped, if there is no cluster to delete."""
    if layout.is_removable(home):
        return
    hint = ""
    if (other := Home.find_above(home)) is not None:
        hint = (
            f"; to delete the cluster in the parent directory: {home_assignment(other)} balsa down --delete"
        )
    raise NotRunning(f"there is no cluster in {home.root}; nothing was deleted{hint}")


def _delete(home: Home) -> None:
    _forget_contexts(home)
    left = layout.remove(home)
    print(f"deleted the cluster in {home.root}")
    if left:
        print(f"these files do not belong to the cluster and were kept: {', '.join(left)}")


def _forget_contexts(home: Home) -> None:
    try:
        spec = spec_file.load(home)
        changed = kubeconfigs.forget(home, spec, os.environ) if spec else []
    except ClusterError as error:
        print(as_typed(f"note: {error}"))
        return
    for path in changed:
        print(f"removed the cluster from {path}")
