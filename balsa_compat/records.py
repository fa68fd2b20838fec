"""What records had as dataclasses or named tuples, before they became a kind that is cheaper to make."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Any


@cache
def _as_dataclass(owner: Any) -> type:
    """Make a dataclass with the fields and defaults of a named tuple or a `msgspec.Struct`."""
    # Each process with the import hook imports this module, and few get here.
    from dataclasses import MISSING, field, make_dataclass

    from msgspec import NODEFAULT

    if issubclass(owner, tuple):
        names, defaults = owner._fields, owner._field_defaults
    else:
        names = owner.__struct_fields__
        defaults = dict(zip(reversed(names), reversed(owner.__struct_defaults__), strict=False))
    fields = []
    for name in names:
        default = defaults.get(name, NODEFAULT)
        if hasattr(default, "factory"):
            made = field(default_factory=default.factory)
        else:
            made = field(default=MISSING if default is NODEFAULT else default)
        fields.append((name, owner.__annotations__[name], made))
    return make_dataclass(owner.__name__, fields)


class _OfDataclass:
    """A class attribute that `dataclass` would have set."""

    def __set_name__(self, _: type, name: str) -> None:
        self._name = name

    def __get__(self, _: object, owner: type) -> Any:
        return getattr(_as_dataclass(owner), self._name)


class Dataclass:
    """Lets `dataclasses.replace`, `asdict`, `astuple` and `fields` take a named tuple or a `msgspec.Struct`."""

    __dataclass_fields__ = _OfDataclass()
    __dataclass_params__ = _OfDataclass()


class NamedTuple:
    """Lets a `msgspec.Struct` be unpacked, indexed and copied as a named tuple is."""

    __struct_fields__: tuple[str, ...]

    def _asdict(self) -> dict[str, Any]:
        return {name: getattr(self, name) for name in self.__struct_fields__}

    def _replace(self, **changes: Any) -> Any:
        return type(self)(**self._asdict() | changes)

    def __iter__(self) -> Iterator[Any]:
        return iter(self._asdict().values())

    def __len__(self) -> int:
        return len(self.__struct_fields__)

    def __contains__(self, value: object) -> bool:
        return value in tuple(self)

    def __getitem__(self, index: int | slice) -> Any:
        return tuple(self)[index]

    def count(self, value: object) -> int:
        return tuple(self).count(value)

    def index(self, value: object, *bounds: int) -> int:
        return tuple(self).index(value, *bounds)
