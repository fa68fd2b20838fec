"""The manual holds together: links resolve, the index is complete, and every command is described."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from balsa_tools import commands
from balsa_tools.commands.parser import _parsers
from tests.packaging import flag_tables

ROOT = Path(__file__).resolve().parents[2]
PAGES = [
    ROOT / "README.md",
    ROOT / "ARCHITECTURE.md",
    ROOT / "CHANGELOG.md",
    ROOT / "CONTRIBUTING.md",
    *sorted(ROOT.glob("docs/**/*.md")),
]
LINK = re.compile(r"\]\(([^)\s]+)\)")
HEADING = re.compile(r"^#+ (.+)$", re.MULTILINE)
CODE = re.compile(r"^```.*?^```", re.MULTILINE | re.DOTALL)
MAX_PICTURE_BYTES = 150_000


def anchors(page: Path) -> set[str]:
    """As the usual renderers of Markdown name headings."""
    headings = HEADING.findall(CODE.sub("", page.read_text()))
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_relative_links_lead_somewhere(page: Path) -> None:
    links = LINK.findall(CODE.sub("", page.read_text()))
    for link in links:
        if "://" in link:
            continue
        path, _, anchor = link.partition("#")
        target = page.parent / path if path else page
        assert target.exists(), link
        assert not anchor or anchor in anchors(target), link


def test_the_guides_stay_together_in_the_wheel() -> None:
    """It has docs/ and not what lies beside it."""
    for page in ROOT.glob("docs/**/*.md"):
        for link in LINK.findall(CODE.sub("", page.read_text())):
            if "://" not in link:
                assert (page.parent / link.partition("#")[0]).resolve().is_relative_to(ROOT / "docs"), link


def test_every_command_and_flag_of_up_is_described() -> None:
    text = (ROOT / "docs/reference/flags.md").read_text()
    assert [each.name for each in commands.COMMANDS if f"balsa {each.name}" not in text] == []
    _, by_name = _parsers(["up"])
    flags = [flag for action in by_name["up"]._actions for flag in action.option_strings if flag != "-h"]
    assert [flag for flag in flags if flag != "--help" and f"`{flag}" not in text] == []


def test_the_tables_of_flags_are_those_of_the_parsers() -> None:
    assert flag_tables.PAGE.read_text() == flag_tables.render(), "run: python -m tests.packaging.flag_tables"


def test_every_page_is_in_the_index() -> None:
    index = ROOT / "docs" / "README.md"
    listed = {index.parent / link for link in LINK.findall(index.read_text())}
    assert set(ROOT.glob("docs/**/*.md")) - listed == {index}


def test_every_picture_is_small_and_shown() -> None:
    shown = {(page.parent / link).resolve() for page in PAGES for link in LINK.findall(page.read_text())}
    pictures = set(ROOT.glob("docs/pictures/*"))
    assert pictures - shown == set()
    assert [each.name for each in pictures if each.stat().st_size > MAX_PICTURE_BYTES] == []


def test_the_states_of_features_follow_their_legend() -> None:
    """A feature is partial exactly if its row names something that is missing."""
    text = (ROOT / "docs/reference/compatibility.md").read_text()
    tables = re.findall(r"^\| Feature \| State \| Missing parts \|\n.*\n((?:\|.*\n)+)", text, re.MULTILINE)
    rows = [[cell.strip() for cell in row.split("|")[1:-1]] for row in "".join(tables).splitlines()]
    assert {state for _, state, _ in rows} == {"partial", "untested", "missing"}
    assert [feature for feature, state, missing in rows if (state == "partial") != bool(missing)] == []
