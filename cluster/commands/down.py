"""`balsa down`: stop the cluster, and with --delete remove its data."""

from __future__ import annotations

import os
import sys
import time
from argparse import ArgumentParser, Namespace
from contextlib import suppress

from cluster import stop
from cluster.commands import selection
from cluster.commands.hints import as_typed, home_assignment
from cluster.errors import ClusterError, NotRunning
from cluster.home import HOME_VARIABLE, Home
from cluster.lifecycle.progress import Progress, error_line
from cluster.past import server as past_server
from cluster.state import catalog, intents, kubeconfigs, layout, spec_file
from cluster.supervisor import network


def arguments(parser: ArgumentParser) -> None:
    parser.epilog = (
        "Without --delete, this stops the cluster that `balsa status` shows. With --delete, it "
        f"accepts only a named cluster, one in .balsa in the working directory, or one in ${HOME_VARIABLE}."
    )
    parser.add_argument(
        "--delete",
        action="store_true",
        help="delete the cluster with all its data; other files in the directory are kept",
    )
    parser.add_argument("--all", action="store_true", help="every cluster that `balsa ls` shows")
    parser.add_argument(
        "--now",
        action="store_true",
        help="kill containers at once; otherwise they get preStop hook, stop signal and up to 5 seconds",
    )


def run(args: Namespace) -> int:
    if args.all:
        return _all(args)
    home = Home.resolve() if args.delete else Home.find()
    if args.delete:
        _check_deletable(home)
    _down(home, args)
    return 0


def _all(args: Namespace) -> int:
    """Go through all clusters; one that fails does not keep the others running."""
    if selection.typed_name:
        raise ClusterError("--all and --name exclude each other")
    homes = [each for each in catalog.homes(Home.find()) if args.delete or each.is_running()]
    if not homes:
        print("there are no clusters" if args.delete else "no cluster is running")
    status = 0
    for home in homes:
        try:
            _down(home, args)
        except ClusterError as error:
            print(error_line(sys.stderr, as_typed(str(error))), file=sys.stderr)
            status = 1
    return status


def _down(home: Home, args: Namespace) -> None:
    with Progress(sys.stdout, time.monotonic()).during("stopping"):
        was_running = stop.stop(home, args.now)
    past_server.end(home.past)
    if layout.is_removable(home):
        network.clean_leftovers(home)
    print(f"stopped the cluster in {home.root}" if was_running else f"no cluster is running in {home.root}")
    if args.delete:
        _delete(home)


def _check_deletable(home: Home) -> None:
    """Raise NotRunning, before anything is stopped, if there is no cluster to delete."""
    if not intents.is_deleting(home) and (_is_needed_elsewhere(home) or intents.Join.read(home)):
        raise ClusterError("this machine has joined a cluster elsewhere; `balsa leave` ends that")
    if layout.is_removable(home):
        return
    hint = ""
    if (other := Home.find_above(home)) is not None:
        hint = (
            f"; to delete the cluster in the parent directory: {home_assignment(other)} balsa down --delete"
        )
    raise NotRunning(f"there is no cluster in {home.root}; nothing was deleted{hint}")


def _is_needed_elsewhere(home: Home) -> bool:
    """Report whether the machine has joined a cluster that it is not the last control-plane machine of."""
    with suppress(ClusterError):
        if (spec := spec_file.load(home)) is not None:
            return spec.is_joined and bool(spec.other_servers())
    return home.membership.exists()


def _delete(home: Home) -> None:
    if home.roster.exists():
        from cluster.machines import autostart

        autostart.disable(home)
    _forget_contexts(home)
    of_etcd = _left_in_etcd(home)
    left = layout.remove(home)
    print(f"deleted the cluster in {home.root}{of_etcd}")
    if left:
        print(f"these files do not belong to the cluster and were kept: {', '.join(left)}")


def _left_in_etcd(home: Home) -> str:
    with suppress(ClusterError):
        if (spec := spec_file.load(home)) is not None and spec.etcd_servers:
            from cluster.lifecycle import etcd

            return f"\nits objects stay in the etcd at {spec.etcd_servers}; this deletes them: {etcd.removal(spec)}"
    return ""


def _forget_contexts(home: Home) -> None:
    try:
        spec = spec_file.load(home)
        changed = kubeconfigs.forget(home, spec, os.environ) if spec else []
    except ClusterError as error:
        print(as_typed(f"note: {error}"))
        return
    for path in changed:
        print(f"removed the cluster from {path}")
