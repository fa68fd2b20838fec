"""The project uses the field's words, begins a docstring with what the function does, and writes `if` for a
condition.

The check reads prose (docs, comments, docstrings, messages) and the places where a name is given. Using a name is
always allowed, and so is quoting it in backticks. `words_offered.txt` lists the names that stay because a release
offered them.
"""

from __future__ import annotations

import ast
import re
from bisect import bisect
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

ROOT = Path(__file__).parents[1]
FOLDERS = "component_base certs store control_plane node cluster balsa_cluster balsa_compat bench tests docs"
SUFFIXES = (".py", ".md", ".js", ".mjs", ".html", ".c")
OFFERED = Path(__file__).with_name("words_offered.txt")
MAX_OFFERED = 58  # lower it when a name goes, and never raise it

# Banned in prose and in names → what to write instead.
WORDS = {
    "asker askers": "client, caller",
    "blow blows": "fault",
    "calm calmly": "baseline, without faults",
    "chore chores": "retries, clean-up",
    "control_group control_groups": "cgroup",
    "door doors": "listener, transport",
    "entrance entrances": "listener",
    "judge judges judged judging judgement": "check, verify, validate, evaluate",
    "labour": "work, cost",
    "look_after looks_after looked_after looking_after": "reconcile, manage",
    "mend mends mended": "repair, fix",
    "patience patient": "timeout, backoff, grace period",
    "process_number process_numbers": "PID",
    "reign": "term, leadership",
    "rubbish": "garbage, trash",
    "setback setbacks": "failure",
    "slowest_1_%": "p99",
    "walls": "NetworkPolicy rules, packet filter",
    "way_out ways_out": "egress, remedy",
    "wish wishes": "request, desired state",
}
INSTEAD = {word: instead for words, instead in WORDS.items() for word in words.split()}
# Good English in a sentence or for a function, but as a variable they do not say what it holds.
VARIABLES = {
    "ask": "client, send",
    "former": "previous, baseline",
    "said": "message, output, annotations, expected",
    "told": "message, reported",
    "trouble": "problem, error",
}

_IN_PROSE = "|".join(INSTEAD).replace("_", r"\s+")
_LABEL = "not judged:"  # what `balsa why` and `balsa chaos` print
IN_PROSE = re.compile(rf"`[^`\n]*`|{_LABEL}|(?<![\w./-])({_IN_PROSE})(?![\w(/-]|\.\w)", re.IGNORECASE)
IN_NAME = re.compile(rf"(?:^|_)({'|'.join(INSTEAD)})(?:_|$)")
_ERROR = r"[\w.]+(?: [A-Z]\w+)?"  # such as `StatusError NotFound`
BAD_DOCSTRING = re.compile(rf'"""(?:Of |Raises {_ERROR}(?:(?:,| or| and) {_ERROR})*\.""")')
BOOLEAN_NAME = re.compile(r"bool|any|all|isinstance|startswith|endswith|_?(is|has)_\w+")
FRAGMENT = re.compile(r"""\[?f?['"](--|[ ,&]).*[a-z]""")  # of a sentence, a command line or a query

_SINGLE = [word for word in INSTEAD if "_" not in word]
# Parsing everything would take ten seconds, so only the definitions with one of these in lower case are parsed.
# Each pattern begins with a literal, which `re` searches for quickly.
SUSPECTS = [
    re.compile(pattern)
    for pattern in (
        *(word for word in _SINGLE if not any(word != other and word.startswith(other) for other in _SINGLE)),
        *(r"look\w*\s*after", r"ways?[\s_]*out", r"control[\s_]*group", r"process[\s_]*number", "slowest 1"),
        *(rf"{word}(?<![a-z]{word})(?: ?[:=]|[,)]| in )" for word in VARIABLES),
        r""" \* (?:(?<=["'\]] \* )\D|\(|not |bool|any|all|isinstance|[\w.]*(?:is_|has_|swith))""",
    )
]


class Finding(NamedTuple):
    line: int
    found: str
    advice: str
    is_name: bool = False


def findings(path: str, text: str) -> Iterator[Finding]:
    yield from _of_name(1, Path(path).stem, is_variable=False)
    lower = text.lower()
    suspects = sorted(match.start() for pattern in SUSPECTS for match in pattern.finditer(lower))
    if not path.endswith(".py"):
        yield from _of_prose(1, text) if suspects else ()
        return
    for match in BAD_DOCSTRING.finditer(text):
        line = text.count("\n", 0, match.start()) + 1
        yield Finding(line, match[0], "begin with what it does (Return…, Check…), or delete the docstring")
    for lines_before, source, tree in _definitions(text, suspects):
        yield from (each._replace(line=each.line + lines_before) for each in _of_code(source, tree))


def _definitions(text: str, offsets: list[int]) -> list[tuple[int, str, ast.Module]]:
    """Parse the top-level definitions around the offsets. The formatter puts two empty lines between them."""
    if not offsets:
        return []
    starts = [0, *(match.end() for match in re.finditer("\n\n\n", text)), len(text)]
    chosen = sorted({bisect(starts, offset) for offset in offsets})
    pieces = [(text.count("\n", 0, starts[at - 1]), text[starts[at - 1] : starts[at]]) for at in chosen]
    try:
        return [(lines_before, source, ast.parse(source)) for lines_before, source in pieces]
    except SyntaxError:  # the empty lines are inside a string
        return [(0, text, ast.parse(text))]


def _of_code(source: str, tree: ast.Module) -> Iterator[Finding]:
    for match in re.finditer("# .*", source):
        yield from _of_prose(source.count("\n", 0, match.start()) + 1, match[0])
    for node in ast.walk(tree):
        match node:
            case ast.Name(id=name, ctx=ast.Store()) | ast.arg(arg=name):
                yield from _of_name(node.lineno, name, is_variable=True)
            case ast.Attribute(value=ast.Name(id="self"), attr=name, ctx=ast.Store()):
                yield from _of_name(node.lineno, name, is_variable=True)
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.ClassDef(name=name):
                yield from _of_name(node.lineno, name, is_variable=False)
            case ast.Constant(value=str(value)) if " " in value:  # a single word is a key or a name
                yield from _of_prose(node.lineno, value)
            case ast.BinOp(op=ast.Mult()) if _is_condition(node):
                yield Finding(node.lineno, ast.unparse(node), "write `x if condition else …`, or an `if`")


def _of_prose(first_line: int, text: str) -> Iterator[Finding]:
    for match in IN_PROSE.finditer(text):
        if match[1]:
            word = "_".join(match[1].lower().split())
            yield Finding(first_line + text.count("\n", 0, match.start()), match[1], f"write {INSTEAD[word]}")


def _of_name(line: int, name: str, is_variable: bool) -> Iterator[Finding]:
    if match := IN_NAME.search(re.sub("(?<=[a-z])(?=[A-Z])", "_", name).lower()):
        yield Finding(line, name, f"name it with {INSTEAD[match[1]]}", is_name=True)
    elif is_variable and (instead := VARIABLES.get(name.lstrip("_"))):
        yield Finding(line, name, f"name it by what it holds: {instead}", is_name=True)


def _is_condition(product: ast.BinOp) -> bool:
    is_plain = isinstance(product.right, ast.Name | ast.Attribute)
    return _is_boolean(product.right) or (is_plain and bool(FRAGMENT.match(ast.unparse(product.left))))


def _is_boolean(node: ast.expr) -> bool:
    match node:
        case ast.Compare() | ast.UnaryOp(op=ast.Not()):
            return True
        case ast.BoolOp(values=values):
            return any(map(_is_boolean, values))
        case ast.Call(func=function):
            return _is_boolean(function)
        case ast.Name(id=name) | ast.Attribute(attr=name):
            return bool(BOOLEAN_NAME.fullmatch(name))
    return False


def problems(texts: dict[str, str], offered: set[tuple[str, str]]) -> list[str]:
    found = [(path, each) for path, text in texts.items() for each in findings(path, text)]
    names = {(path, each.found) for path, each in found if each.is_name}
    return [
        f"{path}:{each.line}: {each.found}: {each.advice}"
        for path, each in found
        if not (each.is_name and (path, each.found) in offered)
    ] + [f"{OFFERED.name}: {path} has no {name}: remove or move it" for path, name in sorted(offered - names)]


def _offered() -> set[tuple[str, str]]:
    rows = [line.split() for line in OFFERED.read_text().splitlines() if not line.startswith("#")]
    return {(path, name) for path, *names in rows for name in names}


def _texts() -> dict[str, str]:
    paths = [*ROOT.glob("*.md"), *(path for each in FOLDERS.split() for path in (ROOT / each).rglob("*.*"))]
    return {
        str(path.relative_to(ROOT)): path.read_text()
        for path in paths
        if path.suffix in SUFFIXES and path != Path(__file__)
    }


@pytest.mark.slow
def test_the_project_uses_the_words_of_the_field() -> None:
    texts = _texts()
    assert len(texts) > 2000
    if found := problems(texts, _offered()):
        pytest.fail("\n".join(found), pytrace=False)


def test_the_exceptions_only_shrink() -> None:
    assert len(_offered()) == MAX_OFFERED, "a new name gets no exception; if one has gone, lower MAX_OFFERED"


@pytest.mark.parametrize("word", INSTEAD)
def test_each_word_is_found_in_prose(word: str) -> None:
    prose = f"The {word.replace('_', ' ')} here."
    texts = {"a.md": prose, "a.js": f"// {prose}", "a.py": f"x = 1  # {prose}", "b.py": f'"""{prose}"""'}
    assert [each.partition(":")[0] for each in problems(texts, set())] == list(texts)


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("x = 1\n\n\ndef f(wish): ...", "4: wish: name it with request"),
        ("class FrontDoor: ...", "1: FrontDoor: name it with listener"),
        ("def _look_after(): ...", "1: _look_after: name it with reconcile"),
        ("self._patience_s = 1", "1: _patience_s: name it with timeout"),
        ("for said in lines: ...", "1: said: name it by what it holds"),
        ("ask, x = ClusterClient(), 1", "1: ask: name it by what it holds: client"),
        ('print(f"{n} calm runs")', "1: calm: write baseline"),
        ('"""The way\nout."""', "1: way\nout: write egress"),
        ('"""\n\n\nA blow."""', "4: blow: write fault"),
        ('def f():\n    """Of a log."""', '2: """Of : begin with what it does'),
        ('def f():\n    """Raises OSError."""', '2: """Raises OSError.""": begin'),
        ('"""Raises StatusError NotFound, a.B or C."""', "begin with what it does"),
        ('x = "s" * (n != 1)', "1: 's' * (n != 1): write `x if"),
        ("x = [y] * bool(z)", "write `x if"),
        ("x = y * self.is_late", "write `x if"),
        ('x = y * (a and not b.startswith("-"))', "write `x if"),
        ('x = ["--leader"] * leader', "write `x if"),
    ],
)
def test_a_planted_case_is_found(source: str, expected: str) -> None:
    (found,) = problems({"a.py": source}, set())
    assert expected in found


@pytest.mark.parametrize(
    "source",
    [
        "verdict = greeter.judge(hello, patience_s=1)  # see `judge` in door.py",
        'def ask():\n    """Ask what it said, as recommended. Raises OSError."""',
        '"""Raises OSError if the port is taken."""',
        'x = data["blows"], "-" * width, [0] * (count or 1)',
    ],
)
def test_ordinary_code_passes(source: str) -> None:
    assert problems({"a.py": source}, set()) == []


def test_an_exception_covers_one_name_in_one_file_while_it_exists() -> None:
    offered = {("door.py", "door"), ("a.py", "Door")}
    assert problems({"door.py": "", "a.py": "class Door: ..."}, offered) == []
    assert problems({"door.py": "# a door", "b.py": "class Door: ..."}, offered) == [
        "door.py:1: door: write listener, transport",
        "b.py:1: Door: name it with listener, transport",
        "words_offered.txt: a.py has no Door: remove or move it",
    ]
