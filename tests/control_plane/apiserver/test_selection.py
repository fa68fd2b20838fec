"""A selector's first pass over large objects gives other requests turns, and still shows one moment."""

import asyncio

import orjson

from balsa_control_plane.api import selectors
from balsa_control_plane.apiserver.selection import Selection
from balsa_control_plane.apiserver.turns import TURN_BYTES
from balsa_control_plane.apiserver.watch_cache.cache import ResourceCache
from balsa_control_plane.apiserver.watch_cache.entry import Entry

HELM = Selection("", "", selectors.parse_labels("owner=helm"), selectors.parse_fields(""), lambda _: {})


def add(cache, name, revision):
    obj = {"metadata": {"labels": {"owner": "helm"}}, "data": "x" * TURN_BYTES}
    cache.apply(name, Entry(orjson.dumps(obj), revision), revision)


async def test_objects_that_change_between_two_turns_are_listed_as_they_were():
    cache = ResourceCache()
    for revision, name in enumerate("abd", 1):
        add(cache, name, revision)
    listing = asyncio.create_task(HELM.matching(HELM.candidates(cache)))
    await asyncio.sleep(0)
    assert not listing.done()
    add(cache, "c", 4)
    cache.apply("d", None, 5)
    assert [name for name, _ in await listing] == ["a", "b", "d"]


async def test_objects_that_were_parsed_before_take_no_turns():
    cache = ResourceCache()
    for revision, name in enumerate("abc", 1):
        add(cache, name, revision)
    await HELM.matching(HELM.candidates(cache))
    listing = asyncio.create_task(HELM.matching(HELM.candidates(cache), limit=2))
    await asyncio.sleep(0)
    assert [name for name, _ in listing.result()] == ["a", "b"]
