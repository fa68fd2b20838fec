"""The tiers of the suite, and which test belongs to which.

    quick        needs only Python, and starts no server; but `tests/smoke` starts one cluster
    integration  real stores, API servers, containers and foreign programs, without a whole cluster; long searches
    e2e          whole clusters, one at a time
    upgrade      earlier releases write, and today's code reads
    peers        the same cases on Balsa and on the real programs; run by neither CI nor `make test-all`

Nobody marks a test. Its tier follows from its folder, or else from the harnesses that its file imports or that its
fixtures come from. Hypothesis draws other examples in each run, and hundreds of them: its tests are not quick.
A quick test that starts a server or a foreign program all the same fails.
"""

from __future__ import annotations

import gc
import re
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from types import ModuleType

import pytest

# Those of `make test-all`.
QUICK, INTEGRATION, E2E, UPGRADE = TIERS = ("quick", "integration", "e2e", "upgrade")
PEERS = "peers"
HERE = Path(__file__).parent

BY_PATH = {
    "smoke": QUICK,
    "chaos": INTEGRATION,
    "cluster/dashboard/test_page.py": INTEGRATION,
    "cluster/commands/test_doctor.py": INTEGRATION,
    "cluster/past/test_open.py": INTEGRATION,
    "control_plane/apiserver/on_etcd": INTEGRATION,
    "control_plane/apiserver/test_egress.py": INTEGRATION,
    "node/agent/eviction/test_on_a_small_disk.py": INTEGRATION,
    "node/images/real_registry": INTEGRATION,
    "node/images/test_sources.py": INTEGRATION,
    "node/proxy/test_contract.py": INTEGRATION,
    "node/runtime/cri/test_own_containerd.py": INTEGRATION,
    "node/test_as_user.py": INTEGRATION,
    "sim/loops": INTEGRATION,
    "sim/store/test_many_seeds.py": INTEGRATION,
    "sim/store/test_planted_defects.py": INTEGRATION,
    "conformance": E2E,
    "e2e": E2E,
    "examples": E2E,
    "compatibility": UPGRADE,
    "peers": PEERS,
}
BY_HARNESS = {
    "tests.browser": INTEGRATION,
    "tests.kubectl": INTEGRATION,
    "tests.control_plane.apiserver.conftest": INTEGRATION,
    "tests.control_plane.apiserver.harness": INTEGRATION,
    "tests.node.conftest": INTEGRATION,
    "tests.node.runtime.conftest": INTEGRATION,
    "tests.node.runtime.cri.conftest": INTEGRATION,
    "tests.node.runtime.pods": INTEGRATION,
    "tests.store.conftest": INTEGRATION,
    "tests.store.raft.cluster": INTEGRATION,
    "tests.store.raft.conftest": INTEGRATION,
    "tests.store.raft.processes": INTEGRATION,
    "tests.e2e.conftest": E2E,
    "tests.leftovers": E2E,
    "tests.lan": E2E,
}
NOT_FOR_QUICK = re.compile(
    r"^\S*\b(kubectl[.\d]*|etcd|etcdctl|containerd|runc|chromium|node|nginx|docker-registry|nft|helm) "
    r"|-m store\.api |apiserver\.main import|-m cluster\.cli up"
)

_started: list[str] = []  # command lines, since the running test began


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", choices=(*TIERS, PEERS), help="run only this tier (see tests/tiers.py)")


def pytest_configure(config: pytest.Config) -> None:
    sys.addaudithook(_note_programs)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """What its path rules out is not even imported."""
    wanted = config.getoption("tier")
    if wanted is None or not collection_path.is_relative_to(HERE):
        return None
    if (tier := _by_path(collection_path)) is not None:
        return tier != wanted or None
    return (wanted in (UPGRADE, PEERS) and collection_path != HERE) or None


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Ten thousand tests are millions of objects that stay: the garbage collector need not go through them."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    wanted, kept = config.getoption("tier"), []
    for item in items:
        tier = tier_of(item)
        if tier != QUICK:
            item.add_marker(pytest.mark.slow)
        if tier in (E2E, UPGRADE, PEERS) or _by_path(item.path) == QUICK:
            item.add_marker(pytest.mark.cluster)
        if wanted in (None, tier):
            kept.append(item)
    items[:] = kept


def pytest_collection_finish(session: pytest.Session) -> None:
    """Run one cluster at a time: first those of single tests and files, then those of a folder, and last the test
    kit's, which lasts until the session ends."""
    lasting = ("balsa_cluster.pytest_plugin", "tests.e2e.conftest")
    session.items.sort(key=lambda item: [each in _fixture_modules(item) for each in lasting])


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup() -> Iterator[None]:
    _started.clear()
    return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    result = yield
    started = [each for each in _started if NOT_FOR_QUICK.search(each)]
    if started and tier_of(item) == QUICK and _by_path(item.path) is None:
        pytest.fail(f"a quick test started `{started[0][:200]}`; see tests/tiers.py", pytrace=False)
    return result


def tier_of(item: pytest.Item) -> str:
    if tier := _by_path(item.path):
        return tier
    used = _imported_modules(item.module) | _fixture_modules(item)
    least = INTEGRATION if getattr(item.obj, "is_hypothesis_test", False) else QUICK
    return max((BY_HARNESS.get(each, least) for each in used), key=TIERS.index, default=least)


@cache
def _by_path(path: Path) -> str | None:
    return next((tier for each, tier in BY_PATH.items() if path.is_relative_to(HERE / each)), None)


@cache
def _imported_modules(module: ModuleType) -> frozenset[str]:
    """The modules that it imports, and those that the functions and classes that it imports come from."""
    return frozenset(
        each.__name__ if isinstance(each, ModuleType) else getattr(each, "__module__", "")
        for each in vars(module).values()
    )


def _fixture_modules(item: pytest.Item) -> set[str]:
    return {definitions[-1].func.__module__ for definitions in item._fixtureinfo.name2fixturedefs.values()}


def _note_programs(event: str, arguments: tuple) -> None:
    if event == "subprocess.Popen":
        words = arguments[1]
        _started.append(" ".join(map(str, words)) if isinstance(words, list | tuple) else str(words))
