"""The plugin that `make coverage` gives to pytest. It records from its import on, before any source."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.reach import calls, measurement

calls.begin_if_asked()
_named = os.environ[measurement.NAMED].split()
_tracer = measurement.tracer(Path(os.environ[calls.RESULTS]), Path.cwd(), _named)
_is_tracing = False
_installing = threading.RLock()


def pytest_configure() -> None:
    sys.settrace = _one_at_a_time(sys.settrace)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_protocol() -> Iterator[None]:
    _trace(bool(_named))
    return (yield)


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish() -> None:
    _trace(False)
    _tracer.save()


def _trace(is_wanted: bool) -> None:
    global _is_tracing
    if is_wanted and not _is_tracing:
        _one_at_a_time(_tracer.start)()
        if install := threading.gettrace():  # since Python 3.14, coverage.py uses sys.monitoring instead
            threading.settrace(_one_at_a_time(install))
    elif _is_tracing and not is_wanted:
        _one_at_a_time(_tracer.stop)()
    _is_tracing = is_wanted


def _one_at_a_time(install: Callable) -> Callable:
    """Wrap what installs a tracer. Python 3.11 raises RuntimeError if one thread does so while another one, doing
    the same, is in an audit hook."""

    def locked(*arguments: object) -> object:
        with _installing:
            return install(*arguments)

    return locked
