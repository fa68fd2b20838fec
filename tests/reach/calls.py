"""Find out which functions of the source are called, without a tracer.

A tracer slows all code down, and loses its record when a test kills a process (docs/maintainers/testing.md has the
measurement). So an import hook puts one statement, a probe, at the top of each function, which notes the
function's place. Lines and branches stay as they are. What runs while a module is imported is noted apart.
"""

from __future__ import annotations

import ast
import builtins
import marshal
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import cache_from_source, source_hash
from pathlib import Path
from types import CodeType, ModuleType
from typing import NamedTuple

RESULTS = "BALSA_TEST_REACH"  # the directory for what is recorded
# This module must not import the source's packages, because they would be loaded before the hook is installed.
_PACKAGE_PREFIX = "balsa_"
_FILE, _BUILTIN = "calls", "__called__"
# While Python exits, it removes the builtins that were added, and later the others, including `NameError`.
# Finalizers run after that, so a probe does nothing if its builtin is gone.
_PROBE = f"try: {_BUILTIN}\nexcept: pass\nelse: {_BUILTIN}[{{place!r}}]"
_BLOCKS = ("body", "orelse", "finalbody", "handlers", "cases")
_OWN_SOURCE = Path(__file__).read_bytes()
_open, _write, _close = os.open, os.write, os.close  # tests replace those of `os`

Function = ast.FunctionDef | ast.AsyncFunctionDef


class Record(NamedTuple):
    """`imported` has files, and the others have functions as "file:line"."""

    imported: set[str]
    at_import: set[str]
    called: set[str]


def begin_if_asked() -> None:
    """Record from now on, in this process and its forks, if it runs under `make coverage`."""
    if RESULTS in os.environ:
        notes = _Notes(Path(os.environ[RESULTS], _FILE))
        setattr(builtins, _BUILTIN, notes)
        sys.meta_path.insert(0, _Finder(Path.cwd(), notes))


def load(results: Path) -> Record:
    """Read what all processes have noted."""
    record = Record(set(), set(), set())
    for line in (results / _FILE).read_text().splitlines():
        kind, place = line.split(maxsplit=1)
        getattr(record, kind).add(place)
    return record


class _Notes(dict[str, None]):
    """A probe looks its place up here, which runs no Python code from the second time on."""

    def __init__(self, path: Path) -> None:
        self.imports_under_way = 0
        self._path, self._written = str(path), set[str]()

    def __missing__(self, place: str) -> None:
        if self.imports_under_way:
            self.write(f"at_import {place}")
        elif self.write(f"called {place}"):
            self[place] = None

    def write(self, line: str) -> bool:
        """Append a line at once, since a process may be killed. Return False if a test has made that impossible."""
        if line not in self._written:
            try:
                descriptor = _open(self._path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
                try:
                    _write(descriptor, f"{line}\n".encode())
                finally:
                    _close(descriptor)
            except OSError:
                return False
            self._written.add(line)
        return True


class _Finder:
    def __init__(self, root: Path, notes: _Notes) -> None:
        self._root, self._notes = root, notes

    def find_spec(self, name: str, path: Sequence[str] | None, _: object = None) -> ModuleSpec | None:
        if not name.startswith(_PACKAGE_PREFIX) or not (spec := PathFinder.find_spec(name, path)):
            return None
        if type(spec.loader) is not SourceFileLoader or not Path(spec.origin).is_relative_to(self._root):
            return None
        spec.loader = _Loader(name, spec.origin, str(Path(spec.origin).relative_to(self._root)), self._notes)
        return spec


class _Loader(SourceFileLoader):
    def __init__(self, name: str, path: str, file: str, notes: _Notes) -> None:
        super().__init__(name, path)
        self._file, self._notes = file, notes

    def exec_module(self, module: ModuleType) -> None:
        self._notes.write(f"imported {self._file}")
        self._notes.imports_under_way += 1
        try:
            super().exec_module(module)
        finally:
            self._notes.imports_under_way -= 1

    def get_code(self, _: str) -> CodeType:
        """Compile the file with its probes, or take that from a cache beside Python's own."""
        source, cache = self.get_data(self.path), Path(cache_from_source(self.path, optimization="probes"))
        key = source_hash(source + _OWN_SOURCE + self.path.encode())
        with suppress(OSError):
            if (cached := cache.read_bytes()).startswith(key):
                return marshal.loads(cached[len(key) :])
        tree = _with_probes(ast.parse(source), self._file)
        code = compile(tree, self.path, "exec", dont_inherit=True)
        with suppress(OSError):
            cache.parent.mkdir(exist_ok=True)
            (draft := cache.with_suffix(f".{os.getpid()}")).write_bytes(key + marshal.dumps(code))
            draft.replace(cache)
        return code


def functions(node: ast.AST) -> Iterator[Function]:
    """Yield the functions that do something, at any depth. Those of a protocol do not, nor a placeholder that
    only raises."""
    for each in (each for block in _BLOCKS for each in getattr(node, block, ())):
        if isinstance(each, Function) and not all(
            _is_text(it) or isinstance(it, ast.Raise) for it in each.body
        ):
            yield each
        yield from functions(each)


def _is_text(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)


def _with_probes(tree: ast.Module, file: str) -> ast.Module:
    for function in list(functions(tree)):
        at = int(_is_text(function.body[0]))  # after the docstring
        while isinstance(function.body[at], ast.Global | ast.Nonlocal):  # these have no line at run time
            at += 1
        probe = ast.parse(_PROBE.format(place=f"{file}:{function.lineno}")).body[0]
        first = (*getattr(function.body[at], "decorator_list", ()), function.body[at])[0]
        for node in ast.walk(probe):
            ast.copy_location(node, first)
        function.body.insert(at, probe)
    return tree
