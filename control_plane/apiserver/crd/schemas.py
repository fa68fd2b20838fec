"""The schemas of custom resources, parsed while they are in use.

A schema as Python objects takes ten times the memory of its JSON, which the watch cache holds anyway, and few
definitions are in use at a time. So each version refers to the bytes of its definition, and parsed schemas are kept
only for the most recently used versions.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any

import orjson

from control_plane.api.schema import Node, from_openapi
from control_plane.apiserver.crd.rules import Rules

Schema = Mapping[str, Any]

IN_USE_BYTES = 32 * 1024 * 1024  # of JSON of the definitions whose schemas are kept


@dataclass(slots=True)
class Source:
    """The cached bytes of a definition: its newest version that serves the same resources."""

    raw: bytes

    def schema(self, version: str) -> Schema:
        """Parse a version's schema afresh from the definition's JSON."""
        versions = orjson.loads(self.raw)["spec"]["versions"]
        declared: Mapping[str, Any] = next(each for each in versions if each["name"] == version)
        return (declared.get("schema") or {}).get("openAPIV3Schema") or {}


class Parsed:
    """A schema, and what is derived from it."""

    def __init__(self, schema: Schema) -> None:
        self.schema = schema

    @cached_property
    def node(self) -> Node:
        return from_openapi(self.schema)

    @cached_property
    def rules(self) -> Rules:
        return Rules(self.schema)


class InUse:
    """The parsed schemas of the versions that were used last. For one thread."""

    def __init__(self, max_bytes: int = IN_USE_BYTES) -> None:
        self._max_bytes = max_bytes
        self._kept: OrderedDict[tuple[int, str], tuple[Source, Parsed, int]] = OrderedDict()
        self._bytes = 0

    def get(self, source: Source, version: str) -> Parsed:
        key = (id(source), version)
        found = self._kept.get(key)
        if found is not None:
            self._kept.move_to_end(key)
            return found[1]
        parsed, size = Parsed(source.schema(version)), len(source.raw)
        self._kept[key] = (source, parsed, size)  # Holding the source keeps its id from being reused.
        self._bytes += size
        while self._bytes > self._max_bytes and len(self._kept) > 1:
            self._bytes -= self._kept.popitem(last=False)[1][2]
        return parsed


IN_USE = InUse()
