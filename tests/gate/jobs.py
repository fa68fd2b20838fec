"""The commands that make up the gate, the full run, the long jobs, and the run for a change."""

import os
import shlex
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from tests.gate import groups
from tests.gate.groups import Group
from tests.guards import table
from tests.support import privileges, rootless_first, tiers
from tests.support.imitation import container
from tests.support.tiers import E2E, INTEGRATION, PEERS, UPGRADE

REPORTS = Path("build/reports")
_SMALL_BENCH = ("env", "BENCH_SCALE=0.02", sys.executable, "-m", "bench")
_WITHOUT_CHECKS = "--ignore=tests/packaging/test_structure.py"  # `make check` runs these tests.
_SIMULATIONS = "simulations"
_OTHER_PEERS = "peers-others"
_PEERS_WITHOUT_CLUSTERS = ("peers-apiserver", "peers-etcd")  # They start single servers.
_FIRST_STEPS = (
    "tests/e2e/test_first_session.py",
    "tests/e2e/test_tutorial.py::test_the_shop_needs_no_namespaces",
)
_CORE_OF = {
    rootless_first.ROOTLESS_USER: ("tests/e2e",),
    # Root matters where pods, networks or builds run. The job `container-root` has the first session.
    rootless_first.ROOT_USER: tuple(f"tests/e2e/test_{name}.py" for name in ("core", "builds", "lost_node")),
}


class Job(NamedTuple):
    """A command. `processes` is how many of the machine's lanes it fills."""

    name: str
    command: Sequence[str]
    has_cluster: bool = False
    processes: int = 1
    runs_alone: bool = False

    @property
    def log(self) -> Path:
        return REPORTS / f"{self.name}.log"

    @property
    def junit(self) -> Path:
        return _junit(self.name)


def gate(cores: int) -> list[Job]:
    """Return the checks, the quick tier, the integration tier without its long tests, and the core of the rest.

    It also has the README's lines in a container, a small table of `make bench`, and a sample of the kill matrix.
    """
    return [
        *_quick_and_check(cores),
        *(_e2e(f"core-{user}", user, ["-m", "core", *_CORE_OF[user]]) for user in _users()),
        _first_steps("root"),
        Job("bench", [*_SMALL_BENCH, "quick"], has_cluster=True),
        _pytest("upgrade", UPGRADE, ["-m", "core", "tests/compatibility"]),
        *(_integration(group, with_long=False) for group in groups.of_tier(INTEGRATION)),
        _kills(rootless_first.ROOTLESS_USER),
    ]


def full(cores: int) -> list[Job]:
    """Return the checks, four tiers, the comparisons with etcd and kube-apiserver, benchmarks and the manual."""
    return [
        *_quick_and_check(cores),
        *_jobs_of([group for group in groups.GROUPS if group.name != _OTHER_PEERS]),
        _marked_e2e(),
        Job("bench", [*_SMALL_BENCH, "quick", "micro"], has_cluster=True),
        Job("docs", ["make", "docs"]),
    ]


def long(cores: int) -> list[Job]:
    """Return the jobs that are too long for the full run, or repeat its tests under other conditions."""
    guards = [folder for folder in table.FOLDERS if any(file.startswith(folder) for file in table.GUARDS)]
    other_peers = groups.arguments_of(groups.of_tier(PEERS)[-1])
    return [
        Job("coverage", ["make", "coverage"], has_cluster=True, processes=cores),
        _pytest(_SIMULATIONS, INTEGRATION, ["-m", "long", "tests/sim"]),
        *(_first_steps(kind) for kind in container.KINDS),
        *(_from_archive(kind, cores) for kind in container.KINDS),
        *(_with_versions(versions, cores) for versions in ("lowest", "newest")),
        *(_gallery(name, cores) for name in ("applications", "servers")),
        *(
            Job(target, ["make", target], has_cluster=True, processes=cores)
            for target in ("gallery-operators", "gallery-reported-bugs", "shortages", "test-machines")
        ),
        *(Job(target, ["make", target], has_cluster=True) for target in ("soak", "interruptions")),
        # Some of these tests need programs that CI does not install, so a skip is no failure.
        Job(_OTHER_PEERS, ["make", "test-peers", f"ARGS={shlex.join(other_peers)}"], has_cluster=True),
        *(_guards(f"guards-{folder}", ["--swept", folder]) for folder in guards),
        Job("kill-matrix", ["make", "kill-matrix"], has_cluster=True, runs_alone=True),
    ]


def changed(cores: int, paths: Sequence[str]) -> list[Job]:
    """Return the groups that belong to these files, and the mutants of the guards among them."""
    guards = [path for path in paths if path.endswith(".py") and table.is_guard(path) and Path(path).exists()]
    changes_the_start = any(
        path.startswith(("cluster/", "tests/cluster/", "pyproject.toml")) for path in paths
    )
    return [
        *_quick_and_check(cores),
        *_jobs_of(groups.touched(paths)),
        *([_marked_e2e()] if changes_the_start else []),
        *([_guards("guards", guards)] if guards else []),
    ]


def _quick_and_check(cores: int) -> list[Job]:
    arguments = ["--tier=quick", "-p", "no:hypothesispytest", _WITHOUT_CHECKS, *_options("quick")]
    return [
        Job("quick", ["make", "test", f"ARGS={shlex.join(arguments)}"], has_cluster=True, processes=cores),
        Job("check", ["make", "check"]),
    ]


def _jobs_of(chosen: Sequence[Group]) -> Iterator[Job]:
    """Yield the longest jobs first, so that the short ones even out the ends of the lanes.

    The other jobs with clusters come next, because fewer of them can run side by side.
    """
    for group in sorted(chosen, key=lambda group: (-group.minutes, group.tier == INTEGRATION)):
        if group.tier == INTEGRATION:
            yield _integration(group, with_long=group.name != _SIMULATIONS)
        elif group.tier == E2E:
            yield from _e2e_jobs(group)
        else:
            job = _pytest(group.name, group.tier, groups.arguments_of(group))
            yield job._replace(has_cluster=group.name not in _PEERS_WITHOUT_CLUSTERS)


def _integration(group: Group, with_long: bool) -> Job:
    markers = [] if with_long else ["-m", "not long"]
    return _pytest(group.name, INTEGRATION, [*markers, *groups.arguments_of(group), _WITHOUT_CHECKS])


def _e2e_jobs(group: Group) -> Iterator[Job]:
    files = groups.files_of(group)
    if group.name == "kills":
        yield _kills(_users()[-1])
    elif group.name == "core":
        yield from (_e2e(f"core-{user}", user, files) for user in _users())
    else:
        batches = rootless_first.batches(files)
        for place, batch in batches.items():
            name = (
                f"{group.name}-{Path(place).stem.removeprefix('test_')}" if len(batches) > 1 else group.name
            )
            yield _e2e(f"{name}-rootless", rootless_first.ROOTLESS_USER, batch)
        if others := [file for file in files if not any(file in batch for batch in batches.values())]:
            yield _e2e(group.name, _users()[-1], others)


def _marked_e2e() -> Job:
    """Return the job for the end-to-end tests that are outside the folders of their tier."""
    ignored = [f"--ignore=tests/{folder}" for folder, tier in tiers.BY_FOLDER.items() if tier == E2E]
    return _e2e("marked-e2e", _users()[-1], ["tests", *ignored])


def _pytest(name: str, tier: str, arguments: Sequence[str]) -> Job:
    command = [sys.executable, "-m", "pytest", f"--tier={tier}", *_options(name), *arguments]
    return Job(name, command, has_cluster=tier != INTEGRATION)


def _e2e(name: str, user: str, arguments: Sequence[str]) -> Job:
    runner = [sys.executable, "-m", "tests.support.rootless_first", f"--as={user}"]
    return Job(name, [*runner, *_options(name), *arguments], has_cluster=True)


def _kills(user: str) -> Job:
    """Return the kill matrix's job. It compares outages, and other jobs would cause some."""
    return _e2e("kills", user, ["tests/e2e/test_kill_matrix.py"])._replace(runs_alone=True)


def _first_steps(kind: str) -> Job:
    """Return the job that types the README's lines, the first session and the shop's start in a container."""
    name = f"container-{kind}"
    # An ordinary user may not write pytest's cache.
    job = _pytest(name, E2E, ["-p", "no:cacheprovider", *_FIRST_STEPS])
    return job._replace(command=[*container.prefix(kind), *job.command])


def _from_archive(kind: str, cores: int) -> Job:
    """Return the job that types `make up` and `make test` in a container without a compiler, git and kubectl."""
    name = f"container-{kind}-archive"
    options = shlex.join(_options(name, Path.cwd()))
    make = ["make", "up", "test", "down", f"PYTEST_ADDOPTS={options}"]
    command = [*container.prefix(kind, "--archive", "--bare", "--online"), *make]
    return Job(name, command, has_cluster=True, processes=cores)


def _with_versions(versions: str, cores: int) -> Job:
    """Return the job that types `make test` in a new copy, with the lowest or the newest dependencies."""
    name = f"versions-{versions}"
    make = [
        "make",
        "test",
        "ARGS=--tier=quick",
        f"VERSIONS={versions}",
        f"PYTEST_ADDOPTS={shlex.join(_options(name, Path.cwd()))}",
    ]
    command = [*container.prefix("root", "--archive", "--online"), *make]
    return Job(name, command, has_cluster=True, processes=cores)


def _gallery(name: str, cores: int) -> Job:
    command = [sys.executable, "-m", f"tests.examples.{name}.gallery", "--both", f"--jobs={cores + 1}"]
    return Job(f"gallery-{name}", command, has_cluster=True, processes=cores)


def _guards(name: str, arguments: Sequence[str]) -> Job:
    return Job(name, [sys.executable, "-m", "tests.guards", *arguments])


def _options(name: str, checkout: Path = Path()) -> list[str]:
    """In CI a missing program is a failure; elsewhere its tests are skipped."""
    strict = ["--fail-on-skip"] if os.environ.get("CI") else []
    return ["--quiet", f"--junitxml={checkout / _junit(name)}", *strict]


def _junit(name: str) -> Path:
    return REPORTS / f"{name}.xml"


def _users() -> Sequence[str]:
    return rootless_first.USERS if privileges.may_make_namespaces() else [rootless_first.ROOTLESS_USER]
