"""Which object is meant: every name of a kind that kubectl takes, custom resources included, without a server."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import chain
from typing import NamedTuple

from cluster.errors import ClusterError
from control_plane.api.registry import Registry
from control_plane.journal import Journal, NoKey, Reference

DEFINITIONS = "apiextensions.k8s.io/customresourcedefinitions//"


class Kind(NamedTuple):
    names: frozenset[str]  # in small letters, with and without their group
    group: str  # under which the objects are kept
    resource: str
    namespaced: bool


def reference(words: Sequence[str], namespace: str, journal: Journal) -> Reference:
    """`deployment/web`, or `deployment web`. Raises ClusterError, BadJournal."""
    kind, _, name = words[0].partition("/") if len(words) == 1 else (words[0], "", words[1])
    if not name or len(words) > 2 or "/" in name:
        raise ClusterError("name one object as KIND/NAME, such as deployment/web")
    wanted = kind.lower()
    for known in chain(_builtin(), _custom(journal)):
        if wanted in known.names:
            return Reference(known.group, known.resource, namespace if known.namespaced else "", name)
    raise ClusterError(f"there is no kind {kind!r}")


def _builtin() -> Iterator[Kind]:
    for each in Registry.builtin():
        if each.persisted:
            names = (each.resource, each.singular, each.kind.lower(), *each.short_names)
            yield Kind(_all(names, each.group), each.storage_group, each.resource, each.namespaced)


def _custom(journal: Journal) -> Iterator[Kind]:
    """The newest first, and also those whose definition was deleted."""
    for definition in journal.all_named(DEFINITIONS):
        with suppress(NoKey):
            spec = (definition.after() or {})["spec"]
            named = spec["names"]
            names = [named["plural"], named.get("singular", ""), named["kind"].lower()]
            names += named.get("shortNames", ())
            yield Kind(
                _all(names, spec["group"]), spec["group"], named["plural"], spec["scope"] == "Namespaced"
            )


def _all(names: Sequence[str], group: str) -> frozenset[str]:
    return frozenset(form for name in names if name for form in (name, f"{name}.{group}"))
