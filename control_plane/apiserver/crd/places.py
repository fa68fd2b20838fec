"""The position in an object at which a rule is checked: the value, the old value and their schema."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from control_plane.apiserver.crd.correlation import NEW
from control_plane.apiserver.crd.validate import unchanged

Schema = Mapping[str, Any]


@dataclass(slots=True)
class Place:
    """A value with its schema, and with what stood in its place before: NEW where that is not known."""

    value: Any
    old: Any
    schema: Schema
    path: str = ""
    above: Place | None = None

    @property
    def kind(self) -> str:
        return str(self.schema.get("type") or "")

    def is_unchanged(self) -> bool:
        """Say whether the value is unchanged. For an element without an old counterpart, the whole list decides."""
        if self.old is not NEW:
            return unchanged(self.value, self.old, self.schema)
        return self.above is not None and self.above.is_unchanged()

    def below(self, value: Any, old: Any, schema: Schema, step: str) -> Place:
        return Place(value, old, schema, f"{self.path}{step}" if self.path else step.removeprefix("."), self)
