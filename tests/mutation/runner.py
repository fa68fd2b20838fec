"""Run pytest in forks of this process, which has imported the libraries and nothing of Balsa."""

from __future__ import annotations

import gc
import importlib
import mmap
import os
import re
import resource
import shutil
import signal
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from multiprocessing.connection import Connection, Pipe
from typing import NamedTuple

import pytest

from tests.mutation import confinement

LIBRARIES = """
    aiohttp.test_utils aiohttp.web cryptography.x509 hypothesis jwt msgspec orjson prometheus_client re2 uvloop yaml
    pytest_asyncio.plugin pytest_benchmark.plugin pytest_timeout unittest.mock
"""
OPTIONS = ("--tier=quick", "-p", "no:cacheprovider", "-p", "no:xdist", "--tb=no")
ALREADY_IMPORTED = "-Wignore::pytest.PytestAssertRewriteWarning"
MEMORY_LIMIT_BYTES = 3 << 30
# A test hangs when it takes so many times as long as without the mutant, and so many seconds more.
SLOWER, MORE_CPU_S, MORE_WALL_S = 3, 3, 15
COLLECTION_S = 10


@dataclass
class Survey:
    """What a run without mutants has found. `reached` has tests by probe, and files or folders for their import."""

    seconds: dict[str, float] = field(default_factory=dict)
    reached: dict[int, list[str]] = field(default_factory=lambda: defaultdict(list))
    failed: list[str] = field(default_factory=list)


class Failure(NamedTuple):
    test: str
    is_timeout: bool


def prepare() -> None:
    for name in LIBRARIES.split():
        importlib.import_module(name)
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.dont_write_bytecode = False
    signal.signal(signal.SIGCHLD, _reap)
    gc.freeze()


def survey(paths: list[str], hits: mmap.mmap) -> Survey:
    with _pytest(_Surveyor(hits), ["--continue-on-collection-errors", *paths]) as results:
        if not isinstance(found := results.recv(), Survey):
            sys.exit(f"pytest cannot run {' '.join(paths)} without mutants: exit status {found[1]}")
        return found


def first_failure(tests: Mapping[str, float]) -> Failure | None:
    """Run the tests, which come with their usual seconds, in this order until one fails."""
    running, usual_s = next(iter(tests)), COLLECTION_S
    with _pytest(_Trial(tests), list(dict.fromkeys(each.partition("::")[0] for each in tests))) as events:
        with suppress(EOFError):  # it has used up its CPU time, or has crashed
            while events.poll(MORE_WALL_S + SLOWER * usual_s):
                match events.recv():
                    case ("begins", running):
                        usual_s = tests[running]
                    case ("failed", test):
                        return Failure(test, is_timeout=False)
                    case ("ended", status):
                        return Failure(running, is_timeout=False) if status else None
        return Failure(running, is_timeout=True)


class _Plugin:
    pipe: Connection


class _Surveyor(_Plugin):
    def __init__(self, hits: mmap.mmap) -> None:
        self._hits, self._survey, self._began = hits, Survey(), 0.0

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self._survey.failed.append(report.nodeid)

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self, collector: pytest.Collector) -> Iterator[None]:
        report = yield
        self._take_hits(collector.nodeid.partition("::")[0])
        return report

    def pytest_runtest_logstart(self) -> None:
        self._began = time.monotonic()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self._survey.failed.append(report.nodeid)

    def pytest_runtest_logfinish(self, nodeid: str) -> None:
        self._take_hits(nodeid)
        if nodeid not in self._survey.failed:
            self._survey.seconds[nodeid] = time.monotonic() - self._began

    def pytest_sessionfinish(self) -> None:
        self.pipe.send(self._survey)

    def _take_hits(self, nodeid: str) -> None:
        for found in re.finditer(b"\1", self._hits[:]):
            self._survey.reached[found.start()].append(nodeid)
            self._hits[found.start()] = 0


class _Trial(_Plugin):
    def __init__(self, tests: Mapping[str, float]) -> None:
        self._tests = tests

    def pytest_load_initial_conftests(self) -> None:
        signal.setitimer(signal.ITIMER_PROF, MORE_CPU_S + SLOWER * COLLECTION_S)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self.pipe.send(("failed", report.nodeid))

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        by_id = {each.nodeid: each for each in items}
        items[:] = [by_id[each] for each in self._tests if each in by_id]

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        self.pipe.send(("begins", nodeid))
        signal.setitimer(signal.ITIMER_PROF, MORE_CPU_S + SLOWER * self._tests[nodeid])

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self.pipe.send(("failed", report.nodeid))

    def pytest_sessionfinish(self, exitstatus: int) -> None:
        self.pipe.send(("ended", exitstatus not in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED)))


@contextmanager
def _pytest(plugin: _Plugin, arguments: list[str]) -> Iterator[Connection]:
    """Start pytest, and yield what its plugin sends. Afterwards its processes and files are gone."""
    received, plugin.pipe = Pipe(duplex=False)
    base = tempfile.mkdtemp(prefix="m")  # short, for the paths of sockets
    if not (pid := os.fork()):
        try:
            _detach()
            status = pytest.main([*OPTIONS, ALREADY_IMPORTED, f"--basetemp={base}", *arguments], [plugin])
            plugin.pipe.send(("ended", status))
        finally:
            os._exit(0)
    plugin.pipe.close()
    try:
        with received:
            yield received
    finally:
        with suppress(ProcessLookupError):
            os.kill(-1 if confinement.has_namespaces() else -pid, signal.SIGKILL)
        shutil.rmtree(base, ignore_errors=True)


def _detach() -> None:
    os.setsid()
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_LIMIT_BYTES, MEMORY_LIMIT_BYTES))
    nothing = os.open(os.devnull, os.O_RDWR)
    for stream in range(3):
        os.dup2(nothing, stream)


def _reap(*_: object) -> None:
    """In a PID namespace the orphans are this process's too."""
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
