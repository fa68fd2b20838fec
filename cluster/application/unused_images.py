"""Finds the images that a cluster file builds and none of its objects names."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress

from cluster.cluster_file.description import Build
from cluster.lifecycle import builds
from control_plane.api import meta
from control_plane.api.meta import Object
from node.images.errors import InvalidName
from node.images.reference import normalise, repository


def warnings(built: Sequence[Build], objects: Sequence[Object]) -> Iterator[str]:
    """Describe each built image that is neither a base of another nor named in an object, with the likely fix."""
    if not built or not objects:
        return
    named = [(each, *found) for each in objects for found in _images_in(each)]
    used = {full for _, _, full in named}.union(*map(builds.mentioned_images, built))
    own = {normalise(each.name): each.name for each in built}
    for reference, name in own.items():
        if reference not in used:
            fixes = (
                f"; in {each['kind'].lower()}/{meta.name_of(each)}, change `image: {text}` to `image: {name}`"
                for each, text, full in named
                if full not in own and _last_part(full) == _last_part(reference)
            )
            yield f"{name} was built, but no `image:` of the manifests names it{next(fixes, '')}"


def _images_in(value: object, field: str = "") -> Iterator[tuple[str, str]]:
    """Yield each field `image`, as written and as a full name. Custom resources have them at any depth."""
    if isinstance(value, dict):
        for key, each in value.items():
            yield from _images_in(each, key)
    elif isinstance(value, list):
        for each in value:
            yield from _images_in(each)
    elif field == "image" and isinstance(value, str):
        with suppress(InvalidName):
            yield value, normalise(value)


def _last_part(reference: str) -> str:
    return repository(reference).rpartition("/")[2]
