"""Deep-copies an API object. By way of JSON that is seven times as fast as copy.deepcopy, and the C extension, which
shares the strings, is faster still."""

from __future__ import annotations

from copy import deepcopy
from typing import Any

import orjson

from balsa_control_plane.api import native


def copied(value: Any) -> Any:
    if native.extension is not None and (made := native.extension.copy(value)) is not NotImplemented:
        return made
    return orjson.loads(orjson.dumps(value))


def copied_unchecked(value: Any) -> Any:
    """Deep-copy a value from a client's YAML, which may hold types that JSON does not have."""
    if native.extension is not None and (made := native.extension.copy(value)) is not NotImplemented:
        return made
    return deepcopy(value)
