"""Cuts what pytest-xdist costs with 20,000 short tests: scheduling, messages, and compiling in each worker."""

from __future__ import annotations

import os
import random
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest
from _pytest.runner import runtestprotocol
from xdist.scheduler import EachScheduling, LoadFileScheduling

_HERE = Path(__file__).parent
# What is dealt out to the shards, the longest first. A worker then imports only its own packages.
_PARTS = ("control_plane/apiserver/", "cluster/", "node/", "store/", "control_plane/", "")
_BATCH_S = 0.2
# xdist gives a worker its next file when two tests are left, so it has to hear of a file's last tests at once.
_LAST_OF_A_FILE = 3


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--shards", action="store_true", help="each worker collects and runs its share of the files"
    )


def pytest_sessionstart(session: pytest.Session) -> None:
    plugins = session.config.pluginmanager
    for each in plugins.get_plugins():
        # xdist runs this class's module as a script, so `isinstance` would not recognise it.
        if type(each).__name__ == "WorkerInteractor":
            plugins.register(_Batches(each))


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(
    config: pytest.Config, log: Any
) -> LoadFileScheduling | EachScheduling | None:
    if _has_shards(config):
        return _Shards(config, log)
    return _ByFile(config, log) if config.getoption("dist") == "loadfile" else None


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leave a file to another worker. Otherwise each of them would collect all tests."""
    if not (_has_shards(config) and (worker := _worker(config)) and collection_path.name.startswith("test_")):
        return None
    below, count = os.path.relpath(collection_path, _HERE), config.workerinput["workercount"]
    part = next(number for number, each in enumerate(_PARTS) if below.startswith(each))
    there_and_back = [*range(count), *reversed(range(count))]
    return worker != f"gw{there_and_back[part % len(there_and_back)]}" or None


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Iterator[None]:
    """Let each worker go through the folders in an order of its own.

    In a fresh checkout, workers that keep step all compile the same file. Now the others find it in the cache.
    """
    report = yield
    if isinstance(collector, pytest.Directory) and (worker := _worker(collector.config)):
        random.Random(worker).shuffle(report.result)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Iterator[None]:
    """Restore the usual order before any other plugin sees the tests."""
    if _worker(config):
        items.sort(key=lambda item: item.path.parts)
    return (yield)


def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    """Send one report of a test that has passed, instead of five messages that cost more than most tests."""
    if not _worker(item.config) or _shows_each_step(item.config):
        return None
    reports = runtestprotocol(item, log=False, nextitem=nextitem)
    has_passed = all(each.passed for each in reports)
    if has_passed:
        reports[len(reports) // 2].duration = sum(each.duration for each in reports)
        reports[len(reports) // 2].keywords = {}  # they are half of the message
    for report in reports:
        if report.when == "call" or not has_passed:
            item.ihook.pytest_runtest_logreport(report=report)
    return True


def _shows_each_step(config: pytest.Config) -> bool:
    option = config.option
    return option.verbose > 0 or option.durations is not None


def _has_shards(config: pytest.Config) -> bool:
    # pytest does not ask whether to ignore a file that is named.
    return config.option.shards and not any(".py" in each for each in config.args)


def _worker(config: pytest.Config) -> str | None:
    return getattr(config, "workerinput", {}).get("workerid")


class _Batches:
    """Writes a worker's messages to the pipe in batches, since each write wakes two threads of the controller.

    If a test kills its worker, xdist may first blame a test that passed just before it.
    """

    def __init__(self, worker: Any) -> None:
        self._worker, self._pipe = worker, worker.channel.gateway._io
        self._write_at_once, self._flush_at = self._pipe.write, 0.0

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Iterator[None]:
        ahead = self._worker.item_index + _LAST_OF_A_FILE
        following = item.session.items[ahead : ahead + 1]
        if time.monotonic() < self._flush_at and following and following[0].path == item.path:
            self._pipe.write = self._pipe._write
        else:
            self._flush()
        return (yield)

    def pytest_sessionfinish(self) -> None:
        self._flush()

    def _flush(self) -> None:
        self._pipe.write, self._flush_at = self._write_at_once, time.monotonic() + _BATCH_S
        self._pipe.outfile.flush()


class _Shards(EachScheduling):
    """Each worker runs all that it has collected. One that crashes ends the run, since no other has its files."""

    def __init__(self, config: pytest.Config, log: Any) -> None:
        super().__init__(config, log)
        self._distributor = config.pluginmanager.get_plugin("dsession")
        self._distributor._max_worker_restart = 0
        if self._distributor.terminal:  # xdist would print one shard's number of tests as the total
            self._distributor.trdist.getstatus = lambda: f"{self.numnodes} shards"

    def schedule(self) -> None:
        self._distributor._session.testscollected = sum(map(len, self.node2collection.values()))
        super().schedule()


class _ByFile(LoadFileScheduling):
    """For each test, xdist would search the list of all tests, and count through all that a worker has ever had."""

    def schedule(self) -> None:
        for node, ids in self.registered_collections.items():
            self.registered_collections[node] = _Indexed(ids)
        super().schedule()

    def mark_test_complete(self, node: Any, item_index: int, duration: float = 0) -> None:
        super().mark_test_complete(node, item_index, duration)
        files = self.assigned_work[node]
        for finished in [file for file, is_done in files.items() if all(is_done.values())]:
            del files[finished]


class _Indexed(list[str]):
    def __init__(self, ids: Sequence[str]) -> None:
        super().__init__(ids)
        self.index = {each: position for position, each in enumerate(ids)}.__getitem__
