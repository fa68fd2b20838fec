"""Keeps a test suite that uses Balsa's fixtures away from the user's own cluster and store until a fixture has
started one for the tests. Otherwise code that connects at import time would reach, and change, the user's own.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, suppress
from fnmatch import fnmatch
from pathlib import Path

import pytest

# Nothing can exist below /dev/null, so every client fails with an error that shows this path.
_NOWHERE = "/dev/null/connect-only-after-the-fixture-balsa_cluster-has-started"
_FIXTURE_PARAMETER = re.compile(
    rb"""(?:\bdef \w+\([^)]*\b|fixture\w*\([^)]*["'])balsa_(?:cluster|namespace|store|store_cluster)\b"""
)
_CLUSTER = "balsa_cluster"


class Isolation:
    """A pytest plugin. The isolation lasts until `balsa_cluster` starts, or else until the tests are collected."""

    def __init__(self) -> None:
        from balsa_cluster import ambient

        self._block = ExitStack()
        self._block.enter_context(ambient.pointing_to({"KUBECONFIG": _NOWHERE, "BALSA_HOME": _NOWHERE}))
        self._block.enter_context(ambient._variables(ambient._leading_to_store(ambient._NO_STORE)))

    def end(self) -> None:
        self._block.close()

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        if not any(_CLUSTER in getattr(item, "fixturenames", ()) for item in session.items):
            self.end()

    @pytest.hookimpl(tryfirst=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef[object]) -> None:
        if fixturedef.argname == _CLUSTER:
            self.end()


def uses_fixtures(config: pytest.Config) -> bool:
    """Tell whether a file that pytest may collect asks for one of Balsa's fixtures. No file is imported."""
    given = [Path(word.partition("::")[0]) for word in config.known_args_namespace.file_or_dir]
    configured = [path for pattern in config.getini("testpaths") for path in config.rootpath.glob(pattern)]
    starts = [path.absolute() for path in given or configured or [Path()]]
    above = (parent for start in starts for parent in start.parents if parent.is_relative_to(config.rootpath))
    names = ["conftest.py", *config.getini("python_files")]
    below = (file for start in starts for file in _files(start, names, config.getini("norecursedirs")))
    return any(map(_asks_for_fixture, (parent / "conftest.py" for parent in above))) or any(
        map(_asks_for_fixture, below)
    )


def _files(start: Path, names: Iterable[str], skipped: Iterable[str]) -> Iterator[Path]:
    if start.is_file():
        yield start
    for folder, folders, files in os.walk(start):
        is_environment = "pyvenv.cfg" in files
        folders[:] = [name for name in folders if not is_environment and not _matches(name, skipped)]
        yield from (Path(folder, name) for name in files if _matches(name, names))


def _matches(name: str, patterns: Iterable[str]) -> bool:
    return any(fnmatch(name, pattern) for pattern in patterns)


def _asks_for_fixture(file: Path) -> bool:
    with suppress(OSError):
        text = file.read_bytes()
        return b"balsa_" in text and bool(_FIXTURE_PARAMETER.search(text))
    return False
