"""The import hook, which serves the rows of `table`. What a row points to is imported at its first use."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from functools import WRAPPER_ASSIGNMENTS
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import find_spec
from types import CodeType, ModuleType
from typing import Any

from balsa_compat.hook import OURS
from balsa_compat.table import CALLS, MIXINS, MODULES, NAMES

Function = Callable[..., Any]


class Finder:
    """Finds the modules that have moved, and completes those that have lost a name or changed a call."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        if (today := name_today(name)) != name:
            return _moved(name, today)
        return _completed(name, path) if name in NAMES or name in CALLS or name in MIXINS else None


def name_today(name: str) -> str:
    """Follow the rows of a module, or else those of the nearest package around it."""
    package = name
    while package:
        if package in MODULES:
            return name_today(MODULES[package] + name.removeprefix(package))
        package = package.rpartition(".")[0]
    return name


def _moved(name: str, today: str) -> ModuleSpec | None:
    """Make the spec of an old name, whose import gives today's module."""
    found = find_spec(today)
    if found is None:
        return None
    spec = ModuleSpec(name, _Moved(found), origin=found.origin)
    spec.submodule_search_locations = found.submodule_search_locations
    return spec


def _completed(name: str, path: Sequence[str] | None) -> ModuleSpec | None:
    """Make the spec of a module of today, whose import also gives it its rows of NAMES, CALLS and MIXINS."""
    spec = PathFinder.find_spec(name, path)
    if spec is not None and spec.origin is not None:
        spec.loader = _Completing(name, spec.origin)
    return spec


def resolve(target: str, name: str) -> Any:
    """Import what a row points to: `module:attribute`, or `module` if the attribute is called `name`."""
    module, _, attribute = target.partition(":")
    found: Any = import_module(module)
    for each in (attribute or name).split("."):
        found = getattr(found, each)
    return found


class _Moved(SourceFileLoader):
    def __init__(self, today: ModuleSpec) -> None:
        super().__init__(today.name, today.origin or "")

    def create_module(self, spec: ModuleSpec) -> None:
        import_module(self.name)

    def exec_module(self, module: ModuleType) -> None:
        """Replace the empty module, so that today's keeps its own `__name__` and `__spec__`."""
        sys.modules[module.__name__] = sys.modules[self.name]

    def get_code(self, fullname: str) -> CodeType | None:
        """Serve `python -m`."""
        return SourceFileLoader(self.name, self.path).get_code(self.name)


class _Completing(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        names = NAMES.get(self.name, {})
        if names:
            vars(module)["__getattr__"] = _lost_names(module, names)
        for name, target in names.items():
            owner, _, member = name.rpartition(".")
            if owner:
                setattr(getattr(module, owner), member, _LostMember(target, member))
        for name, target in CALLS.get(self.name, {}).items():
            owner, _, member = name.rpartition(".")
            holder = getattr(module, owner) if owner else module
            setattr(holder, member, _either(getattr(holder, member), target, member))
        for name, target in MIXINS.get(self.name, {}).items():
            _mix_in(getattr(module, name), resolve(target, name))


def _mix_in(owner: type, mixin: type) -> None:
    """Give a class the methods and properties of `mixin` that it lacks."""
    for name, member in vars(mixin).items():
        is_method = hasattr(member, "__get__") and name not in ("__dict__", "__weakref__")
        if is_method and not hasattr(owner, name):
            setattr(owner, name, member)


def _lost_names(module: ModuleType, names: dict[str, str]) -> Callable[[str], Any]:
    def lost(name: str) -> Any:
        if name in names:
            return resolve(names[name], name)
        if "*" in names and not name.startswith("__") and not _is_submodule(module, name):
            return resolve(names["*"], name)
        raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

    return lost


def _is_submodule(module: ModuleType, name: str) -> bool:
    if f"{module.__name__}.{name}" in MODULES:
        return True
    return hasattr(module, "__path__") and PathFinder.find_spec(name, module.__path__) is not None


class _LostMember:
    """A method or property that its class no longer has."""

    def __init__(self, target: str, name: str) -> None:
        self._target, self._name = target, name

    def __get__(self, instance: object, owner: type) -> Any:
        return resolve(self._target, self._name).__get__(instance, owner)


def _either(today: Function, target: str, name: str) -> Function:
    """Make a function that takes today's call and the old one. Balsa's own code always gets today's function."""

    def call(*args: Any, **kwargs: Any) -> Any:
        if sys._getframe(1).f_globals.get("__name__", "").partition(".")[0] in OURS:
            return today(*args, **kwargs)
        from balsa_compat.adapters import is_old_call

        adapter = resolve(target, name)
        if is_old_call(today, adapter, args, kwargs):
            return adapter(today, *args, **kwargs)
        return today(*args, **kwargs)

    for each in WRAPPER_ASSIGNMENTS:
        if hasattr(today, each):
            setattr(call, each, getattr(today, each))
    vars(call).update(today=today, adapter=lambda: resolve(target, name))
    return call
