"""The commands that make up the gate, the full run, and the run for a change."""

from __future__ import annotations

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

REPORTS = Path("build/reports")
_SMALL_BENCH = ("env", "BENCH_SCALE=0.02", sys.executable, "-m", "bench")
_FIRST_STEPS = (
    "tests/e2e/test_first_session.py",
    "tests/e2e/test_tutorial.py::test_the_shop_needs_no_namespaces",
)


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
    """Return the checks, the quick tier, the integration tier, the last release's upgrade, the core, the
    README's lines in a container, a small table of `make bench`, and a sample of the kill matrix."""
    core = [each for group in _of(tiers.E2E) for each in groups.files_of(group) if _has_core(each)]
    upgrade = [each for group in _of(tiers.UPGRADE) for each in groups.files_of(group) if _has_core(each)]
    return [
        *_first(cores, "test"),
        *(_e2e(f"core-{user}", user, core, "--gate") for user in _users()),
        _first_steps("root"),
        Job("bench", [*_SMALL_BENCH, "quick"], has_cluster=True),
        _pytest("upgrade", tiers.UPGRADE, upgrade, "--gate"),
        *(job for group in _of(tiers.INTEGRATION) for job in _jobs_of(group, "--gate")),
        _kills(rootless_first.ROOTLESS_USER),
    ]


def full(cores: int) -> list[Job]:
    """Return every group with its long tests, the quick tier with its coverage, the README in each kind of
    container, other versions of the dependencies, the benchmarks, the manual, the soak, the galleries, and all
    mutants."""
    guards = [each for each in table.FOLDERS if any(file.startswith(each) for file in table.GUARDS)]
    return [
        *_first(cores, "coverage"),
        *(job for group in sorted(groups.GROUPS, key=_has_no_cluster) for job in _jobs_of(group)),
        *(_first_steps(kind) for kind in container.KINDS),
        *(_from_archive(kind, cores) for kind in container.KINDS),
        *(_with_versions(each, cores) for each in ("lowest", "newest")),
        Job("bench", [*_SMALL_BENCH, "quick", "micro"], has_cluster=True),
        Job("docs", ["make", "docs"]),
        Job("soak", [sys.executable, "-m", "tests.soak"], has_cluster=True),
        *(_gallery(each, cores) for each in ("applications", "servers")),
        *(_guards(f"guards-{each}", ["--swept", each]) for each in guards),
    ]


def changed(cores: int, paths: Sequence[str]) -> list[Job]:
    """Return the groups that belong to these files, and the mutants of the guards among them."""
    guards = [each for each in paths if each.endswith(".py") and table.is_guard(each) and Path(each).exists()]
    return [
        *_first(cores, "test"),
        *(job for group in sorted(groups.touched(paths), key=_has_no_cluster) for job in _jobs_of(group)),
        *([_guards("guards", guards)] if guards else []),
    ]


def _first(cores: int, target: str) -> list[Job]:
    quick = ["make", target, f"ARGS={' '.join(_options('quick'))}"]
    costly = [_pytest("costly", tiers.QUICK, (), "--costly=only")] if target == "test" else []
    return [Job("quick", quick, has_cluster=True, processes=cores), Job("check", ["make", "check"]), *costly]


def _jobs_of(group: Group, *options: str) -> Iterator[Job]:
    files = groups.files_of(group)
    if group.tier != tiers.E2E:
        yield _pytest(group.name, group.tier, files, *options)
    elif group.name == "kills":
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
        if others := [each for each in files if not any(each in batch for batch in batches.values())]:
            yield _e2e(group.name, _users()[-1], others)


def _pytest(name: str, tier: str, files: Sequence[str], *options: str) -> Job:
    command = [sys.executable, "-m", "pytest", f"--tier={tier}", *_options(name), *options, *files]
    return Job(name, command, has_cluster=tier not in (tiers.QUICK, tiers.INTEGRATION))


def _e2e(name: str, user: str, files: Sequence[str], *options: str) -> Job:
    command = [
        sys.executable,
        "-m",
        "tests.support.rootless_first",
        f"--as={user}",
        *_options(name),
        *options,
        *files,
    ]
    return Job(name, command, has_cluster=True)


def _kills(user: str) -> Job:
    """Return the kill matrix's job. It compares outages, and other jobs would cause some."""
    return _e2e("kills", user, ["tests/e2e/test_kill_matrix.py"])._replace(runs_alone=True)


def _first_steps(kind: str) -> Job:
    """Return the job that types the README's lines, the first session and the shop's start in a container."""
    name = f"container-{kind}"
    # An ordinary user may not write pytest's cache.
    job = _pytest(name, tiers.E2E, _FIRST_STEPS, "-p", "no:cacheprovider")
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
        "ARGS=--costly=with",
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
    return ["--quiet", "--all-tiers", f"--junitxml={checkout / _junit(name)}", *strict]


def _junit(name: str) -> Path:
    return REPORTS / f"{name}.xml"


def _users() -> Sequence[str]:
    return rootless_first.USERS if privileges.may_make_namespaces() else [rootless_first.ROOTLESS_USER]


def _of(tier: str) -> list[Group]:
    return [each for each in groups.GROUPS if each.tier == tier]


def _has_no_cluster(group: Group) -> bool:
    return group.tier == tiers.INTEGRATION


def _has_core(file: str) -> bool:
    return "pytest.mark.core" in Path(file).read_text()
