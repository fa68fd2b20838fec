"""Find out which tests reach a mutant, in whatever process: a probe is a statement that sets a byte of a mapped
file.

Each mutant has three. What runs on import, such as a constant, is reached by only one test and matters to many; the
second and third probes find those.
"""

from __future__ import annotations

import ast
import mmap
import re
import tempfile
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from enum import IntEnum
from pathlib import Path
from typing import NamedTuple

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
PREAMBLE = """
try:
    with open({path!r}, "r+b") as __probes__:
        __probes__ = __import__("mmap").mmap(__probes__.fileno(), 0)
except (OSError, ImportError):
    __probes__ = {{}}
"""


class Mutant(NamedTuple):
    path: Path
    line: int
    column: int
    operator: str
    source: str

    def __str__(self) -> str:
        return f"{self.path}:{self.line}:{self.column + 1} {self.operator}"


class Probe(IntEnum):
    STATEMENT = 0  # before the statement that is mutated
    USE = 1  # of a mutant outside functions: in each function that names what its statement defines
    MODULE = 2  # in each function of its module

    def of(self, mutant_number: int) -> int:
        return mutant_number * len(Probe) + self


@contextmanager
def inserted(mutants: list[Mutant], files: list[Path]) -> Iterator[mmap.mmap]:
    """Put the probes into the files for a while, and yield the bytes that they set."""
    texts = {path: path.read_text() for path in {*files, *(each.path for each in mutants)}}
    with tempfile.NamedTemporaryFile(prefix="probes-") as file:
        file.truncate(len(mutants) * len(Probe))
        with mmap.mmap(file.fileno(), 0) as hits, replaced(with_probes(texts, mutants, file.name)):
            yield hits


@contextmanager
def replaced(texts: Mapping[Path, str]) -> Iterator[None]:
    originals = {path: path.read_text() for path in texts}
    try:
        _write(texts)
        yield
    finally:
        _write(originals)


def _write(texts: Mapping[Path, str]) -> None:
    for path, text in texts.items():
        path.write_text(text)
        # Python takes a file of the same size and second for the same.
        for compiled in path.parent.glob(f"__pycache__/{path.stem}.*.pyc"):
            compiled.unlink()


def with_probes(texts: Mapping[Path, str], mutants: list[Mutant], hits_file: str) -> dict[Path, str]:
    """Return the new text of each file that gets a probe."""
    trees: dict[Path, ast.Module] = {}
    before: dict[ast.AST, set[int]] = defaultdict(set)

    def tree_of(path: Path) -> ast.Module:
        return trees.get(path) or trees.setdefault(path, ast.parse(texts[path]))

    for number, mutant in enumerate(mutants):
        around = _statements_around(tree_of(mutant.path), mutant)
        before[around[-1]].add(Probe.STATEMENT.of(number))
        for function in _functions(tree_of(mutant.path)):
            before[_first_statement(function)].add(Probe.MODULE.of(number))
        if any(isinstance(each, FUNCTIONS) for each in around[:-1]) or not (names := _defined(around)):
            continue
        module = mutant.path.parent.name if mutant.path.stem == "__init__" else mutant.path.stem
        imported = re.compile(rf"^ *from [\w.]*\b{module} import|\b{module}\.({'|'.join(names)})\b", re.M)
        for path, text in texts.items():
            is_named = module in text and any(each in text for each in names)
            if path == mutant.path or (is_named and imported.search(text)):
                for function in _functions(tree_of(path)):
                    if names & _named(function):
                        before[_first_statement(function)].add(Probe.USE.of(number))
    return {path: _unparse(tree, before, hits_file) for path, tree in trees.items()}


def naming(mutant: Mutant, texts: Mapping[Path, str]) -> list[str]:
    """Find the files that name a mutated constant. A test that only reads it calls no function with a probe."""
    around = _statements_around(ast.parse(mutant.path.read_text()), mutant)
    if any(isinstance(each, FUNCTIONS) for each in around) or not (names := _defined(around[-1:])):
        return []
    module = mutant.path.parent.name if mutant.path.stem == "__init__" else mutant.path.stem
    patterns = [re.compile(rf"\b(?:{each})\b") for each in ("|".join(names), module, mutant.path.parts[0])]
    return [str(path) for path, text in texts.items() if all(each.search(text) for each in patterns)]


def _statements_around(tree: ast.Module, mutant: Mutant) -> list[ast.stmt]:
    """Return those that span the mutant's line, the outermost first."""

    def first_line(statement: ast.stmt) -> int:
        return min(each.lineno for each in (statement, *getattr(statement, "decorator_list", ())))

    statements = (each for each in ast.walk(tree) if isinstance(each, ast.stmt))
    return [each for each in statements if first_line(each) <= mutant.line <= each.end_lineno]


def _functions(tree: ast.Module) -> list[ast.FunctionDef | ast.AsyncFunctionDef]:
    return [each for each in ast.walk(tree) if isinstance(each, FUNCTIONS)]


def _first_statement(node: ast.FunctionDef | ast.AsyncFunctionDef) -> ast.stmt:
    return node.body[-1] if len(node.body) == 1 else node.body[ast.get_docstring(node) is not None]


def _defined(statements: list[ast.stmt]) -> set[str]:
    assigned = (each for each in ast.walk(statements[-1]) if isinstance(each, ast.Name))
    names = {each.name for each in statements if hasattr(each, "name")}
    if hasattr(statements[-1], "name"):
        return names
    return names | {each.id for each in assigned if isinstance(each.ctx, ast.Store)}


def _named(function: ast.AST) -> set[str]:
    return {getattr(each, key, "") for each in ast.walk(function) for key in ("id", "attr", "name")}


def _unparse(tree: ast.Module, before: Mapping[ast.AST, set[int]], hits_file: str) -> str:
    def probed(statement: ast.AST) -> list[ast.AST]:
        numbers = sorted(before.get(statement, ()))
        return [*(ast.parse(f"__probes__[{each}] = 1").body[0] for each in numbers), statement]

    for node in list(ast.walk(tree)):
        for field in ("body", "orelse", "finalbody"):
            if isinstance(block := getattr(node, field, None), list):
                block[:] = [each for statement in block for each in probed(statement)]
    at = int(ast.get_docstring(tree) is not None)
    while getattr(tree.body[at], "module", "") == "__future__":
        at += 1
    tree.body[at:at] = ast.parse(PREAMBLE.format(path=hits_file)).body
    return ast.unparse(tree)
