"""Cuts what pytest itself does for each test, which takes longer than most of these tests."""

from __future__ import annotations

import functools
import itertools
from collections.abc import Callable

import pytest
from _pytest import fixtures


def pytest_configure(config: pytest.Config) -> None:
    inspected = fixtures.getfuncargnames

    def argument_names(function: Callable, **options: object) -> tuple[str, ...]:
        # Each parameter of each test defines the fixture `request` anew, from a function without arguments.
        return () if options.get("name") == "request" else inspected(function, **options)

    patch = pytest.MonkeyPatch()
    patch.setattr(fixtures, "getfuncargnames", argument_names)
    config.add_cleanup(patch.undo)


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> None:
    """Look up the hooks of a file and the source line of a function once. No conftest.py is loaded from now on."""
    session.gethookproxy = functools.cache(session.gethookproxy)
    for _, cases in itertools.groupby(session.items, key=lambda each: (each.parent, each.originalname)):
        first, *others = cases
        for each in others:
            each.location = (*first.location[:2], each.getmodpath())
