"""The images that a cluster file lists: built, loaded from archives, or pulled if this machine lacks them."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Sequence
from pathlib import Path

from balsa_launcher import settings
from balsa_launcher.cluster_file.description import Build
from balsa_launcher.cluster_spec import ClusterSpec
from balsa_launcher.errors import ClusterError
from balsa_launcher.home import Home
from balsa_launcher.lifecycle.progress import Progress
from balsa_launcher.state import pod_rights
from balsa_node.images import engines
from balsa_node.images.errors import ImagesError, Unreachable
from balsa_node.images.interface import PullMode
from balsa_node.images.reference import is_host, normalise
from balsa_node.images.store import Store, directory
from balsa_node.offline import is_offline
from balsa_tools.commands.hints import say
from balsa_tools.commands.image import build as building
from balsa_tools.commands.image import store as commands


def fetch(home: Home, spec: ClusterSpec, images: Sequence[str | Path]) -> None:
    """Pull or load the images that a cluster file names. Raises ClusterError."""
    if images:
        mode = PullMode(settings.by_key()["pull"].get(spec))
        pod_rights.call(lambda: asyncio.run(_load_or_pull_images(home, images, mode)))


def build(home: Home, wanted: Sequence[Build], progress: Progress) -> set[str]:
    """Build the images that a cluster file lists, and load those that have changed into the image store.
    Return the names that referred to a different image before. Raises ClusterError."""
    store, replaced = Store(directory(), home.images), set()
    for each in wanted:
        reference = normalise(each.name)
        before = store.name_of(reference)
        building.build(home, each, progress)
        if before is not None and (after := store.name_of(reference)) is not None and after.id != before.id:
            replaced.add(reference)
        progress.done(f"built {each.name}")
    return replaced


def ids(home: Home, built: Sequence[Build]) -> dict[str, str]:
    """Return the ids of images that were built, by name."""
    store, names = Store(directory(), home.images), (normalise(each.name) for each in built)
    return {name: found.id for name in names if (found := store.name_of(name))}


async def _load_or_pull_images(home: Home, images: Sequence[str | Path], mode: PullMode) -> None:
    store = Store(directory(), home.images)
    try:
        store.create()
        for each in images:
            if isinstance(each, Path):
                await commands.load_archive(store, home, each, "")
            elif mode is not PullMode.OFF and not is_host(each) and not await _is_here(store, each):
                await _pull(store, home, each, mode)
    except ImagesError as error:
        raise ClusterError(str(error)) from error


async def _is_here(store: Store, reference: str) -> bool:
    """Tell whether the image is in the image store, or in Docker or Podman, from which nodes take images by
    themselves.
    """
    finder = engines.Finder(() if is_offline() else engines.of_machine())
    return store.find(reference) is not None or (await finder.find(reference))[1] is not None


async def _pull(store: Store, home: Home, reference: str, mode: PullMode) -> None:
    """Pull an image. In automatic mode an unreachable registry only causes a warning, since the rest of the
    cluster can run. The pods that need the image wait for it.
    """
    try:
        await commands.pull_image(store, home, reference)
    except ClusterError as error:
        if mode is not PullMode.AUTO or not isinstance(error.__cause__, Unreachable):
            raise
        say(f"warning: {error}", file=sys.stderr)
