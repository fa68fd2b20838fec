"""Applies a mask to the whole result of a run, before any format is rendered from it. Pure.

Every text is masked unless its field is exempt by name, so a new field or format cannot bypass the mask.
"""

import copy
import dataclasses
from collections import deque
from collections.abc import Callable, Collection
from enum import Enum
from typing import Any

import msgspec

REPLAY_FIELDS = ("replay", "spelled_out")  # These commands have to work when they are pasted.


def masked[T](result: T, mask: Callable[[str], str], exempt: Collection[str] = REPLAY_FIELDS) -> T:
    """Return a copy of a result with its texts masked, except those in fields with the `exempt` names."""

    def walk(value: Any) -> Any:
        if isinstance(value, Enum):
            return value
        if isinstance(value, str):
            return mask(value)
        if isinstance(value, bytes):  # such as the key of a recorded request
            return mask(value.decode(errors="surrogateescape")).encode(errors="surrogateescape")
        if isinstance(value, dict):
            mapping = copy.copy(value)  # This keeps the type of a Counter.
            mapping.clear()
            for key, item in value.items():
                mapping[walk(key)] = walk(item)
            return mapping
        if isinstance(value, msgspec.Struct):
            return msgspec.structs.replace(value, **fields(value, value.__struct_fields__))
        if dataclasses.is_dataclass(value) and not isinstance(value, type):
            instance = copy.copy(value)
            for name, item in fields(value, [field.name for field in dataclasses.fields(value)]).items():
                object.__setattr__(instance, name, item)  # The class may be frozen.
            return instance
        if isinstance(value, tuple) and hasattr(value, "_fields"):
            return value._replace(**fields(value, value._fields))  # type: ignore[attr-defined]
        if isinstance(value, deque):
            return deque(map(walk, value), value.maxlen)
        if isinstance(value, list | tuple | set | frozenset):
            return type(value)(map(walk, value))
        return value

    def fields(value: Any, names: Collection[str]) -> dict[str, Any]:
        return {name: walk(getattr(value, name)) for name in names if name not in exempt}

    copied: T = walk(result)
    return copied
