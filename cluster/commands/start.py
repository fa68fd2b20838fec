"""What `balsa up` and `balsa run` share: a start from flags, a cluster file and a saved cluster, in this order of
precedence. What only the files need is imported when there is one."""

from __future__ import annotations

import dataclasses
import sys
import time
from argparse import Namespace, _ActionsContainer
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from cluster.client import ClusterClient
from cluster.cluster_file.description import Description
from cluster.errors import ClusterError
from cluster.home import Home
from cluster.lifecycle import up
from cluster.lifecycle.changes import ChangeRequest
from cluster.lifecycle.progress import Progress
from cluster.state import spec_file


def arguments(parser: _ActionsContainer) -> None:
    add = partial(parser.add_argument, type=Path, metavar="FILE")
    text = "a cluster file with settings, nodes, images and manifests, or a configuration file of kind"
    add("-f", "--file", "--config", help=text)
    text = "start a new cluster with the objects, volumes and images of a file of `balsa save`"
    add("--from", dest="saved", help=text)


def description(args: Namespace) -> Description:
    """Read the cluster file, if one is given, and print its warnings. Raises ClusterError."""
    if args.file is None:
        return Description()
    from cluster.cluster_file import reader
    from cluster.saved import file

    if file.is_one(args.file):
        raise ClusterError(f"{args.file} is a saved cluster; use --from instead of -f")
    found = reader.read(args.file)
    for warning in found.warnings:
        print(f"warning: {warning}", file=sys.stderr)
    return found


def merged(described: Mapping[str, Any], typed: Mapping[str, Any]) -> dict[str, Any]:
    """Combine settings; those that were typed win, as do the later of a component's flags."""
    flags: dict[str, list[str]] = {}
    for each in (described, typed):
        for component, given in each.get("flags", {}).items():
            flags.setdefault(component, []).extend(given)
    return {**described, **typed, **({"flags": flags} if flags else {})}


def with_saved(wish: ChangeRequest, home: Home, saved: Path | None) -> ChangeRequest:
    """Check a saved cluster, if one is given, and complete the request with it. Raises ClusterError."""
    if saved is None:
        return wish
    from cluster.saved import file, load

    with Progress(sys.stdout, time.monotonic()).during("checking the file"):
        checked = file.read(saved)
    return dataclasses.replace(load.request(checked, home, wish), source=str(checked.path))


def preview(described: Description) -> list[str]:
    """Say what `start` would fetch and apply. Raises ClusterError for a manifest that it could not read."""
    from cluster.lifecycle import manifests

    images = (f"would {'load' if isinstance(each, Path) else 'need'} {each}" for each in described.images)
    return [*images, *(f"would apply {each}" for each in manifests.read(described.manifests))]


def start(
    home: Home,
    wish: ChangeRequest,
    described: Description,
    *,
    exec_: bool,
    meanwhile: Callable[[], object] = lambda: None,
) -> None:
    """Fetch the images, start the cluster, and apply the manifests. Raises ClusterError."""
    if not described.images and not described.manifests:
        up.up(home, wish, exec_=exec_, meanwhile=meanwhile)
        return
    from cluster.commands.image import wanted
    from cluster.lifecycle import manifests

    objects = manifests.read(described.manifests)
    wanted.fetch(home, up.specification(home, wish), described.images)
    progress = Progress(sys.stdout, time.monotonic())
    up.up(home, wish, exec_=exec_, meanwhile=meanwhile)
    if objects and (spec := spec_file.load(home)):
        try:
            manifests.apply(ClusterClient(home, spec), objects, progress.waiting)
        finally:
            progress.clear()
        progress.done(f"{len(objects)} object{'' if len(objects) == 1 else 's'} applied")
