"""The start that `balsa up` and `balsa run` share. It takes settings from flags, a cluster file and a saved
cluster, in this order of precedence. The code for the files is imported only if there is one."""

from __future__ import annotations

import dataclasses
import sys
import time
from argparse import Namespace, _ActionsContainer
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from cluster import settings
from cluster.client import ClusterClient
from cluster.cluster_file.description import Description
from cluster.cluster_spec import ClusterSpec
from cluster.errors import ClusterError
from cluster.home import Home
from cluster.lifecycle import up
from cluster.lifecycle.changes import ChangeRequest
from cluster.lifecycle.progress import Progress
from cluster.state import spec_file
from store.component.flags import parse_duration

if TYPE_CHECKING:
    from cluster.lifecycle.manifests import Manifest

WAIT_S = 300.0


def arguments(parser: _ActionsContainer) -> None:
    add = partial(parser.add_argument, type=Path, metavar="FILE")
    text = "a cluster file with settings, nodes, images and manifests, or a configuration file of kind"
    add("-f", "--file", "--config", help=text)
    text = "start a new cluster with the objects, volumes and images of a file of `balsa save`"
    add("--from", dest="saved", help=text)
    text = "how long to wait for the workloads of the file's manifests; 0s does not wait (default: 5m)"
    parser.add_argument("--wait", type=parse_duration, default=WAIT_S, metavar="DURATION", help=text)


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
    charts = (f"would install {each}" for each in described.charts if manifests.of_chart(each))
    built = (f"would build {each}" for each in described.builds)
    return [
        *images,
        *built,
        *charts,
        *(f"would apply {each}" for each in manifests.read(described.manifests)),
    ]


class Contents:
    """What a file's charts and manifests hold. Kustomize and Helm take seconds, so it is read once."""

    def __init__(self, described: Description) -> None:
        """Render the charts and read the manifests. Raises ClusterError."""
        self.manifests: list[Manifest] = []
        self.objects: list[dict[str, Any]] = []  # the objects of both charts and manifests
        if described.charts or described.manifests:
            from cluster.lifecycle import manifests

            of_charts = [each for chart in described.charts for each in manifests.of_chart(chart)]
            self.manifests = manifests.read(described.manifests)
            self.objects = [each.content for each in (*of_charts, *self.manifests)]


def start(
    home: Home,
    wish: ChangeRequest,
    described: Description,
    *,
    exec_: bool,
    meanwhile: Callable[[], object] = lambda: None,
    started: Callable[[], object] = lambda: None,
    wait_s: float = 0.0,
    contents: Contents | None = None,
) -> list[str]:
    """Fetch the images, start the cluster, apply charts and manifests, and return the URLs at which they answer.
    Raises ClusterError."""
    contents = contents or Contents(described)
    objects, progress = contents.objects, Progress(sys.stdout, time.monotonic())
    rebuilt: set[str] = set()
    if described.images or described.builds or objects:
        from cluster.commands.image import wanted

        if (spec := up.specification(home, wish)).is_store_only:
            raise ClusterError("a cluster made with --store-only takes no images and no manifests")
        wanted.fetch(home, spec, described.images)
        rebuilt = wanted.build(home, described.builds, progress)
    if not home.is_running():  # its containers are all made anew
        rebuilt.clear()
    stored = _stored(home)
    has_ports = "ports" in wish.chosen or bool(stored and settings.PORTS.of(stored))
    if not (objects or has_ports):
        up.up(home, wish, exec_=exec_, meanwhile=meanwhile)
        started()
        return []
    from cluster.commands import application

    application.check_ports(stored if home.is_running() else None, up.specification(home, wish), progress)
    up.up(home, wish, exec_=exec_, meanwhile=meanwhile)
    started()
    client = ClusterClient(home, spec_file.load(home) or up.specification(home, wish))
    try:
        _apply(client, home, described, contents.manifests, progress)
        application.restart(client, objects, rebuilt, progress)
        if wait_s:
            application.wait(client, home, objects, wait_s, progress)
    finally:
        progress.clear()
    return application.urls(client, objects)


def _stored(home: Home) -> ClusterSpec | None:
    with suppress(ClusterError):  # the start says what is wrong with it
        return spec_file.load(home)
    return None


def _apply(
    client: ClusterClient, home: Home, described: Description, listed: list[Manifest], progress: Progress
) -> None:
    from cluster.lifecycle import manifests, tools

    for chart in described.charts:
        with progress.during(str(chart)):
            tools.install(home, chart)
        progress.done(str(chart))
    if listed:
        manifests.apply(client, listed, progress.waiting)
        progress.done(f"{len(listed)} object{'' if len(listed) == 1 else 's'} applied")
