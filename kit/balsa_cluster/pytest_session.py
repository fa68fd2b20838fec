"""The part of the pytest plugin that manages the cluster. It is used once a test has asked for one.

After each test, the cluster is restored to the state in which the test found it. That state is recorded after all
fixtures of wider scope and before the test's own first fixture, and is restored after the last one has ended. What
fixtures of a module or a session make stays until they delete it.
"""

from __future__ import annotations

import fcntl
import itertools
import os
import re
import shlex
import threading
import zlib
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any

import pytest

from balsa_cluster import IN_A_SWEEP
from balsa_cluster.cluster import Cluster
from balsa_cluster.errors import BalsaError
from balsa_cluster.objects import Namespace
from balsa_cluster.own_data import OwnData

FIXTURE = "balsa_cluster"
OWNER = "balsa_owner"  # what xdist's workers are told: the process that a shared cluster belongs to
MAX_ARTIFACTS = 10  # if more tests fail, they probably fail for the same reason
NAME_LENGTH = 40
KEPT = """\
The cluster's logs, events, objects and journal are in {place}. To see what happened:
  BALSA_HOME={place} balsa why KIND/NAME -n NAMESPACE
  BALSA_HOME={place} balsa logs -A
  BALSA_HOME={place} balsa history -A --no-status
  BALSA_HOME={place} balsa at -0s kubectl get all -A"""
_numbers = itertools.count(1)


def tell_worker(node: Any) -> None:
    node.workerinput[OWNER] = os.getpid()


@contextmanager
def running(config: pytest.Config, paths: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Yield the session's cluster, and register a plugin that sets up and cleans up each test that uses it."""
    if os.environ.get(IN_A_SWEEP):
        with closing(Cluster(home=os.environ["BALSA_HOME"])) as cluster:
            yield cluster
        return
    start = _shared(config, paths) if config.getoption("--balsa-shared") else _private_cluster(config, paths)
    artifacts = config.getoption("--balsa-artifacts") or config.getini("balsa_artifacts")
    with start as cluster:
        keeper = _Tests(
            cluster,
            _restores_between_tests(config),
            Path(artifacts) if artifacts else paths.mktemp("balsa-failures"),
        )
        config.pluginmanager.register(keeper, "balsa-tests")
        try:
            yield cluster
        finally:
            config.pluginmanager.unregister(keeper)


def _restores_between_tests(config: pytest.Config) -> bool:
    return not (config.getoption("--balsa-shared") or config.getoption("--balsa-no-restore"))


def _cluster_from_options(config: pytest.Config, home: Path) -> Cluster:
    flags = config.getoption("--balsa-up")
    words = shlex.split(config.getini("balsa_up") if flags is None else flags)
    if config.getoption("--balsa-strict") or config.getini("balsa_strict"):
        words.append("--strict=on")
    version = config.getoption("--balsa-api-version") or config.getini("balsa_api_version")
    return Cluster(
        *words,
        api_version=version,
        restores=_restores_between_tests(config),
        home=home,
        small=config.getoption("--balsa-small"),
    )


@contextmanager
def _private_cluster(config: pytest.Config, paths: pytest.TempPathFactory) -> Iterator[Cluster]:
    with _cluster_from_options(config, paths.mktemp("balsa")) as cluster:
        yield cluster


@contextmanager
def _shared(config: pytest.Config, paths: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Yield a cluster that all pytest workers share. The first worker starts it, and it ends with the process that
    started the workers.
    """
    given: dict[str, Any] = getattr(config, "workerinput", {})
    if OWNER not in given:
        with _private_cluster(config, paths) as cluster:
            yield cluster
        return
    root = paths.getbasetemp().parent
    with (root / "balsa.lock").open("a+") as lock:  # the file names the state directory, wherever that is
        fcntl.flock(lock, fcntl.LOCK_EX)
        lock.seek(0)
        started = lock.read()
        cluster = _cluster_from_options(config, Path(started) if started else root / "balsa")
        if not started:
            cluster.start(owner=given[OWNER])
            lock.write(str(cluster.kubeconfig.parent))
    with cluster._pointing_here():
        yield cluster
    cluster.close()


@contextmanager
def namespace(config: pytest.Config, cluster: Cluster, test: str) -> Iterator[Namespace]:
    """Give one test a namespace of its own, named after the test."""
    words = re.sub(r"[^a-z0-9]+", "-", test.lower()).strip("-")[:NAME_LENGTH]
    worker = os.environ.get("PYTEST_XDIST_WORKER", "")
    name = "-".join(filter(None, (words.strip("-") or "test", worker, str(next(_numbers)))))
    made = cluster.namespace(name)
    try:
        yield made
    finally:
        # The namespace need not be deleted if a restore removes it, and must stay if a sweep compares its
        # contents.
        if not (_restores_between_tests(config) or os.environ.get(IN_A_SWEEP)):
            cluster.delete(f"namespace/{name}", timeout_s=0)


class _Tests:
    """A pytest plugin that sets up and cleans up each test. It is registered for as long as the cluster exists."""

    def __init__(self, cluster: Cluster, restores: bool, artifacts: Path) -> None:
        self._cluster = cluster
        self._own_data = OwnData(cluster, has_kubernetes=True)
        self._restores = restores
        self._artifacts = artifacts
        self._failures = 0
        self._begun: pytest.Item | None = None

    @pytest.hookimpl(tryfirst=True)
    def pytest_fixture_setup(self, fixturedef: Any, request: pytest.FixtureRequest) -> None:
        if fixturedef.scope == "function" and FIXTURE in request.fixturenames:
            self._begin(request.node)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Iterator[None]:
        if not _uses_cluster(item):
            yield
            return
        self._begin(item)
        with ExitStack() as faults:
            for marker in item.iter_markers("balsa_fault"):
                faults.enter_context(_inject_marked_fault(self._cluster, *marker.args, **marker.kwargs))
            yield

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self, item: pytest.Item, call: Any) -> Iterator[None]:
        outcome: Any = yield
        report = outcome.get_result()
        if (
            report.failed
            and report.when != "teardown"
            and _uses_cluster(item)
            and self._failures < MAX_ARTIFACTS
        ):
            self._failures += 1
            name = re.sub(r"[^\w.-]+", "-", item.name)[:NAME_LENGTH]
            place = self._artifacts / f"{name}-{zlib.crc32(item.nodeid.encode()):08x}"
            self._cluster.export(place)
            report.sections.append(("Balsa", KEPT.format(place=shlex.quote(str(place)))))

    def _begin(self, item: pytest.Item) -> None:
        """Take a snapshot before any of the test's own set-up, if the cluster is to be restored after each test."""
        if self._restores and self._begun is not item:
            self._begun = item
            self._cluster.snapshot()
            item.addfinalizer(self._restore_after_test)
            self._own_data.record()

    def _restore_after_test(self) -> None:
        self._begun = None
        self._cluster.resume()
        try:
            self._own_data.restore()  # Pods that start again must find their keys as they were.
        finally:
            self._cluster.restore()
        self._own_data.restore()  # The test's pods could write until the restore stopped them.


def _uses_cluster(item: pytest.Item) -> bool:
    return FIXTURE in getattr(item, "fixturenames", ())


def _inject_marked_fault(
    cluster: Cluster, action: str, target: str, leader: bool = False, every_s: float = 0, **options: object
) -> AbstractContextManager[object]:
    def kill_pods() -> None:
        with cluster.fault(action, target, **options):
            pass

    if action == "kill" and not options:
        return _repeated(lambda: cluster.kill(target, leader=leader), every_s)
    if action == "pause" and not options:
        return cluster.paused(target, leader=leader)
    if action == "pod-kill":
        return _repeated(kill_pods, every_s)
    if every_s:
        raise pytest.UsageError("balsa_fault takes every_s only for pod-kill, and for kill without options")
    return cluster.fault(action, target, **({"leader": True} if leader else {}), **options)


@contextmanager
def _repeated(kill: Callable[[], None], every_s: float) -> Iterator[None]:
    """Call `kill` once, and then every `every_s` seconds while the block runs, unless `every_s` is 0."""
    kill()
    ended = threading.Event()

    def again() -> None:
        while not ended.wait(every_s):
            try:
                kill()
            except BalsaError:  # the process to kill is still restarting
                continue

    thread = threading.Thread(target=again, name="balsa fault", daemon=True)
    if every_s:
        thread.start()
    try:
        yield
    finally:
        ended.set()
        if every_s:
            thread.join()
