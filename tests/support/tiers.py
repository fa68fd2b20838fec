"""The tiers of the suite. A test's folder or its mark declares its tier, and a test without either is quick.

    quick        needs only Python; starts no server but one shared API server, and one cluster in `tests/smoke`
    integration  `mark.integration`: real servers, containers and foreign programs, but no whole cluster;
                 `mark.slow`: needs only Python, but is too slow for the quick tier, or draws random examples
    e2e          `mark.e2e`: whole clusters
    upgrade      earlier releases write, and today's code reads
    peers        the same cases on Balsa and on the real programs; run by neither CI nor `make test-all`

A few quick tests take most of their tier's time. They have `mark.costly`, and plain `make test` leaves them out.
The gate, `--gate`, has the quick tier, the integration tier but for `mark.long`, and `mark.core` of the others.
A quick test that starts a server or a foreign program all the same fails.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.support import audit

# Those of `make test-all`.
QUICK, INTEGRATION, E2E, UPGRADE = TIERS = ("quick", "integration", "e2e", "upgrade")
PEERS = "peers"
HERE = Path(__file__).parents[1]

BY_FOLDER = {
    "chaos": INTEGRATION,
    "control_plane/apiserver/on_etcd": INTEGRATION,
    "node/images/real_registry": INTEGRATION,
    "sim/cluster": INTEGRATION,
    "conformance": E2E,
    "e2e": E2E,
    "shortages": E2E,
    "examples": E2E,
    "compatibility": UPGRADE,
    "peers": PEERS,
}
_BY_MARK = {"e2e": E2E, "integration": INTEGRATION, "slow": INTEGRATION}
# Files are searched for their marks, since importing them all takes each process 40 s.
_MARK = re.compile(r"pytest\.mark\.(e2e|integration|slow)\b|\b(later_cases_slow)\(")
_MARK_OF_THE_FILE = re.compile(r"^pytestmark = \[?\s*pytest\.mark\.(e2e|integration|slow)\b", re.MULTILINE)

_NOT_FOR_QUICK = re.compile(
    r"^\S*\b(kubectl[.\d]*|etcd|etcdctl|containerd|runc|chromium|node|nginx|docker-registry|nft|helm) "
    r"|-m balsa_store\.member |apiserver\.main import|tests\.support\.fork_server |-m balsa_cluster up"
)

_started: list[str] = []  # command lines, since the running test began


def later_cases_slow(cases: Iterable[object], quick: int) -> list[object]:
    """Mark all parameters after the first `quick` ones as slow."""
    marked = pytest.mark.slow
    return [each if at < quick else pytest.param(each, marks=marked) for at, each in enumerate(cases)]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--tier", choices=(*TIERS, PEERS), help="run only this tier (see tests/support/tiers.py)"
    )
    parser.addoption(
        "--costly", choices=("with", "without", "only"), default="with", help="the tests marked as costly"
    )
    parser.addoption("--brief", action="store_true", help="leave out the tests that are marked as long")
    parser.addoption("--gate", action="store_true", help="as --brief, and of whole clusters only the core")


def pytest_configure(config: pytest.Config) -> None:
    audit.listen("subprocess.Popen", _note_program)
    if config.getoption("tier") == QUICK:
        # Each default TLS context would take 80 ms to load the machine's authorities, which no test has a use for.
        os.environ["SSL_CERT_FILE"] = os.devnull


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not even import what has no test of the wanted tier."""
    wanted = config.getoption("tier")
    if wanted is None or not collection_path.is_relative_to(HERE):
        return None
    if collection_path.name.startswith("test_") or _by_folder(collection_path):
        return wanted not in tiers_in(collection_path) or None
    return (wanted in (UPGRADE, PEERS) and collection_path != HERE) or None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    wanted, kept = config.getoption("tier"), []
    for item in items:
        tier = tier_of(item)
        if tier != QUICK:
            item.add_marker(pytest.mark.slow)
        if tier in (E2E, UPGRADE, PEERS) or item.nodeid.startswith("tests/smoke/"):
            item.add_marker(pytest.mark.cluster)
        if wanted in (None, tier) and not _is_left_out(item, tier):
            kept.append(item)
    items[:] = kept


def pytest_collection_finish(session: pytest.Session) -> None:
    """Run one cluster at a time: first those of single tests and files, then those of a folder, and last the test
    kit's, which lasts until the session ends."""
    lasting = ({"balsa_cluster", "balsa_store_cluster"}, {"cluster"})
    if any(each.get_closest_marker("cluster") for each in session.items):
        session.items.sort(key=lambda item: [not names.isdisjoint(item.fixturenames) for names in lasting])


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup() -> Iterator[None]:
    _started.clear()
    return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    result = yield
    if tier_of(item) == QUICK and (why := _why_not_quick(item)):
        pytest.fail(f"a quick test {why}; see tests/support/tiers.py", pytrace=False)
    return result


def tier_of(item: pytest.Item) -> str:
    if tier := _by_folder(item.path):
        return tier
    if (declared := tiers_in(item.path)) == {QUICK}:
        return QUICK
    marked = {_BY_MARK.get(each.name, QUICK) for each in item.iter_markers()}
    return max(marked & declared, key=TIERS.index, default=QUICK)


@cache
def tiers_in(path: Path) -> frozenset[str]:
    """Return the tiers of which a file, or a folder of one tier, may have tests."""
    if tier := _by_folder(path):
        return frozenset([tier])
    text = path.read_text()
    marked = frozenset(_BY_MARK[name or "slow"] for name, _ in _MARK.findall(text))
    return marked if _MARK_OF_THE_FILE.search(text) else marked | {QUICK}


def _is_left_out(item: pytest.Item, tier: str) -> bool:
    option = item.config.option
    if option.costly == ("without" if item.get_closest_marker("costly") else "only"):
        return True
    if option.gate and tier not in (QUICK, INTEGRATION):
        return not item.get_closest_marker("core")
    return (option.gate or option.brief) and item.get_closest_marker("long") is not None


def _why_not_quick(item: pytest.Item) -> str:
    if getattr(item.obj, "is_hypothesis_test", False):
        return "draws other examples in each run"
    if item.nodeid.startswith("tests/smoke/") or "api" in item.fixturenames:  # the shared API server
        return ""
    return next((f"started `{each[:200]}`" for each in _started if _NOT_FOR_QUICK.search(each)), "")


@cache
def _by_folder(path: Path) -> str | None:
    below = f"{path}/".removeprefix(f"{HERE}/")  # as text: pathlib would take seconds for all files
    return next((tier for each, tier in BY_FOLDER.items() if below.startswith(f"{each}/")), None)


def _note_program(_: str, words: object, *__: object) -> None:
    _started.append(" ".join(map(str, words)) if isinstance(words, list | tuple) else str(words))
