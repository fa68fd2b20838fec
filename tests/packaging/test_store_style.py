"""Rules for the source of the store that no linter has."""

import ast
import re
from collections.abc import Callable
from functools import cache
from pathlib import Path

import pytest

STORE = Path(__file__).parents[2] / "store/balsa_store"
# These have versions of their own: the formats of four files, and the pinned release of a library.
OTHER_VERSIONS = (
    "bbolt/pages.py",
    "raft/storage/record.py",
    "raft/storage/snapshot.py",
    "traffic/record_files.py",
    "raft/core/adapter.py",
)
A_VERSION = re.compile(r"(?i)(?<![a-z])version(?![a-z])")
SOMETHING_ELSE = re.compile(r"(record|kv|change)\.version|^kind ")  # the version of a key, or a kind of chunk


@cache
def nodes() -> list[tuple[str, ast.AST]]:
    files = {str(path.relative_to(STORE)): ast.parse(path.read_text()) for path in STORE.rglob("*.py")}
    assert {"data_version.py", *OTHER_VERSIONS} <= set(files)
    return [(file, node) for file, tree in sorted(files.items()) for node in ast.walk(tree)]


def places(breaks_rule: Callable[[ast.AST], bool], outside: tuple[str, ...] = ()) -> list[str]:
    return [f"{file}:{node.lineno}" for file, node in nodes() if file not in outside and breaks_rule(node)]


def knows_data_versions(node: ast.AST) -> bool:
    """Tell whether the node compares a version, or names one other than the first and the latest."""
    match node:
        case ast.alias(name=name) | ast.Attribute(attr=name):
            return name in ("SESSIONS_VERSION", "CONDITIONS_VERSION", "LEASE_TIME_VERSION", "COLUMNS_VERSION")
        case ast.Compare(left=left, comparators=others):
            operands = [left, *others]
        case ast.Call(func=ast.Name(id="min" | "max"), args=operands):
            pass
        case _:
            return False
    text = " ".join(map(ast.unparse, operands))
    return "capability.since" in text or bool(A_VERSION.search(text) and not SOMETHING_ELSE.search(text))


def is_vague_name(node: ast.AST) -> bool:
    match node:
        case ast.Name(id=name, ctx=ast.Store()) | ast.arg(arg=name) | ast.MatchAs(name=name):
            return name in ("each", "found")
    return False


def assigns_several_things(node: ast.AST) -> bool:
    """Tell whether the node is like `a, b = x, y`. A swap needs that form."""
    match node:
        case ast.Assign(targets=[ast.Tuple(elts=targets)], value=ast.Tuple(elts=values)):
            return sorted(map(ast.unparse, targets)) != sorted(map(ast.unparse, values))
    return False


@pytest.mark.parametrize(
    ("rule", "source", "is_broken"),
    [
        (knows_data_versions, "machine.version >= 3", True),
        (knows_data_versions, "min([LATEST_VERSION, *others])", True),
        (knows_data_versions, "capability.since == 4", True),
        (knows_data_versions, "data_version.SESSIONS_VERSION", True),
        (knows_data_versions, "record.version == 0", False),
        (is_vague_name, "[each.key for each in records]", True),
        (is_vague_name, "lambda found: 0", True),
        (assigns_several_things, "a, b = 1, 2", True),
        (assigns_several_things, "a, b = b, a", False),
        (assigns_several_things, "a, b = divmod(7, 2)", False),
    ],
)
def test_a_rule_notices(rule: Callable[[ast.AST], bool], source: str, is_broken: bool) -> None:
    assert any(map(rule, ast.walk(ast.parse(source)))) is is_broken


@pytest.mark.integration
def test_one_module_knows_the_data_versions() -> None:
    assert places(knows_data_versions, outside=("data_version.py", *OTHER_VERSIONS)) == []


@pytest.mark.integration
def test_names_say_what_they_hold() -> None:
    assert places(is_vague_name) == []


@pytest.mark.integration
def test_a_statement_assigns_one_thing() -> None:
    assert places(assigns_several_things) == []
