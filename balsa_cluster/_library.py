"""Balsa's own modules, imported under private names.

One of their packages is called `store`, and so is a package of many programs that use a store. So they must get
neither onto `sys.path` nor into `sys.modules` under their own names. They are loaded as `_balsa_store.…` and the
like, and their own import statements are redirected there.
"""

from __future__ import annotations

import builtins
import importlib
import sys
from collections.abc import Mapping, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType
from typing import TYPE_CHECKING, Any

from balsa_cluster.command import CHECKOUT, INSTALLED

__all__ = ["connection", "discovery", "load", "manifests", "waiting"]

_PRIVATE_NAMES = {
    "store": "_balsa_store",
    "component_base": "_balsa_base",
    "control_plane": "_balsa_control_plane",
    "cluster": "_balsa_launcher",
    "certs": "_balsa_certs",
    "node": "_balsa_node",
}


def load(name: str) -> ModuleType:
    """Import one of Balsa's modules under its private name."""
    return importlib.import_module(_private_module_name(name))


def _private_module_name(name: str) -> str:
    top, dot, rest = name.partition(".")
    return f"{_PRIVATE_NAMES.get(top, top)}{dot}{rest}"


def _redirecting_import(
    name: str,
    globals: Mapping[str, Any] | None = None,
    locals: Mapping[str, Any] | None = None,
    fromlist: Sequence[str] = (),
    level: int = 0,
) -> ModuleType:
    return builtins.__import__(_private_module_name(name), globals, locals, fromlist, level)


class _Loader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        vars(module)["__builtins__"] = {**vars(builtins), "__import__": _redirecting_import}
        super().exec_module(module)


class _Finder:  # without the base class MetaPathFinder, whose module is slow to import
    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if (
            name.partition(".")[0] not in _PRIVATE_NAMES.values()
            or (spec := PathFinder.find_spec(name, path)) is None
        ):
            return None
        spec.loader = _Loader(name, str(spec.origin))
        return spec


if TYPE_CHECKING:
    from component_base.program import waiting
    from control_plane.client.blocking import connection, discovery, manifests
else:
    for _own, _private in _PRIVATE_NAMES.items():
        sys.modules[_private] = _top = ModuleType(_private)
        _top.__path__ = [str((INSTALLED if INSTALLED.is_dir() else CHECKOUT) / _own)]
    sys.meta_path.insert(0, _Finder())
    waiting = load("component_base.program.waiting")
    connection, discovery, manifests = (
        load(f"control_plane.client.blocking.{each}") for each in ("connection", "discovery", "manifests")
    )
