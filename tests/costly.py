"""The few quick tests that take most of their tier's time. `costly.txt` lists them.

Plain `make test` leaves them out, and the gate runs them as a job of their own. They stay in the quick tier, so
`make coverage`, `make guards`, `make mutants` and `make test-all` have them.
"""

from __future__ import annotations

from functools import cache
from pathlib import Path

import pytest

_HERE = Path(__file__).parent


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--costly", choices=("with", "without", "only"), default="with", help="see tests/costly.py"
    )


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if not collection_path.name.startswith("test_"):
        return None
    names = listed().get(collection_path)
    return {"with": False, "without": names == set(), "only": names is None}[config.option.costly] or None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.option.costly != "with":
        items[:] = [each for each in items if _is_costly(each) == (config.option.costly == "only")]


@cache
def listed() -> dict[Path, set[str]]:
    """Return the costly functions of each file that has any. An empty set stands for all."""
    found: dict[Path, set[str]] = {}
    names: set[str] = set()
    for line in (_HERE / "costly.txt").read_text().splitlines():
        if line.startswith(" "):
            names.add(line.strip())
        elif line and not line.startswith("#"):
            names = found.setdefault(_HERE / line, set())
    return found


def _is_costly(item: pytest.Item) -> bool:
    names = listed().get(item.path)
    return names is not None and (not names or item.originalname in names)
