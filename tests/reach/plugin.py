"""The plugin that `make coverage` gives to pytest. It records from its import on, before any source."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.reach import calls, measurement

calls.begin_if_asked()
_named = os.environ[measurement.NAMED].split()
_tracer = measurement.tracer(Path(os.environ[calls.RESULTS]), Path.cwd(), _named)
_is_tracing = False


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
        _tracer.start()
    elif _is_tracing and not is_wanted:
        _tracer.stop()
    _is_tracing = is_wanted
