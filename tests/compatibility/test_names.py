"""What the releases offered can be imported under its name of then, and takes the arguments that it took.

The names are read from the releases' own code. A broken one needs a row in `balsa_compat/table.py`.

Where the two releases contradict each other, the second one holds:

- the positional arguments in `BY_NAME_FROM`;
- results of the same call that changed their type between them: `OpenAPI.v2` and the `v2` of its additions,
  `crd.follower.serves`, `Follower.sync` (now awaited), `Feed.sizes`, `VolumeSide.reconcile`, `Limiter.change`,
  `Outbox.flush`, `Outbox.flush_early`, `Replica.release`, and the trees of `cel.parser.parse`;
- a program's own implementation of a protocol (`Disk`, `Runtime`, `Network`, `Additions`, a volume `Plugin`) needs
  the methods and parameters that the second release calls.

`node.ingress.routes.Asked` is a dataclass, as in every release but the one in which it was a `msgspec.Struct`.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.compatibility import release
from tests.compatibility.release import FIRST, LAST, RELEASES, SECOND, THIRD
from tests.support import leftovers

HERE = Path(__file__).parent

# Records to which the second release added a field before the first one's last. A call with that many positional
# arguments cannot mean both, and means what it meant in the second. By name, the fields of both releases work.
BY_NAME_FROM = {
    "cluster.plan:Process": "listen",
    "cluster.supervisor:Supervisor": "is_at_home",
    "control_plane.apiserver.config:Config": "runtime_config",
    "control_plane.apiserver.core:Core": "watch_grace_s",
    "node.agent.node_object:Settings": "lease_duration_s",
    "node.agent.view:View": "sandbox_busy",
    "node.runtime.interface:SandboxConfig": "sysctls",
    "node.runtime.interface:SecurityContext": "privileged",
    "store.api.http1:Server": "refused",
    "store.raft.config:Limits": "outbox_bytes",
}


@pytest.fixture(scope="module")
def sources(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path]:
    for commit in RELEASES:
        if not release.is_known(commit):
            pytest.skip(f"the git history here does not reach {commit}")
    return {commit: release.unpack(commit, tmp_path_factory.mktemp(commit)) for commit in RELEASES}


def run(program: str, source: Path, *words: str, given: object = None) -> dict:
    """Run a user's program in a fresh interpreter that imports the code in `source`."""
    done = subprocess.run(
        [sys.executable, "-P", str(HERE / program), *words],
        cwd=source,
        env={**os.environ, "PYTHONPATH": str(source)},
        input=json.dumps(given),
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


@pytest.mark.parametrize("commit", [*list(RELEASES)[:-1], pytest.param(LAST, marks=pytest.mark.core)])
def test_every_name_imports_and_takes_its_arguments(sources: dict[str, Path], commit: str) -> None:
    offered = run("offers.py", sources[commit], "list")
    assert len(offered) > 700
    # Constants count too.
    assert "DEFAULT_PORT" in offered["node.agent.main"] or commit not in (FIRST, SECOND, THIRD)
    given = {"offered": offered, "by_name_from": BY_NAME_FROM if commit == FIRST else {}}
    assert run("offers.py", release.ROOT, "check", given=given) == {}


def test_a_lost_name_and_a_changed_call_are_noticed() -> None:
    parameter = ["renamed", 1, False]
    offered = {"cluster.gone": {}, "cluster.home": {"gone": None, "Home.gone": None, "Home": [parameter]}}
    broken = run("offers.py", release.ROOT, "check", given={"offered": offered, "by_name_from": {}})
    assert set(broken) == {"cluster.gone", "cluster.home:gone", "cluster.home:Home.gone", "cluster.home:Home"}


THEN = """
from dataclasses import dataclass
from typing import NamedTuple

class Base:
    def inherited(self): ...

class Child(Base):
    def __call__(self): ...
    def _private(self): ...

@dataclass
class Record: ...

class Pair(NamedTuple): ...
"""
TODAY = """
class Base:
    def inherited(self): ...

class Child: ...

class Record: ...

class Pair(tuple): ...
"""


def test_a_lost_base_and_a_lost_kind_of_class_are_noticed(tmp_path: Path) -> None:
    for name, source in {"then": THEN, "today": TODAY}.items():
        (tmp_path / name / "certs").mkdir(parents=True)
        (tmp_path / name / "certs" / "__init__.py").write_text(source)
    given = {"offered": run("offers.py", tmp_path / "then", "list"), "by_name_from": {}}
    assert run("offers.py", tmp_path / "then", "check", given=given) == {}
    assert set(run("offers.py", tmp_path / "today", "check", given=given)) == {
        "certs:Child.inherited",
        "certs:Child.__call__",
        "certs:Record.__dataclass_fields__",
        "certs:Pair._asdict",
    }


def test_restored_functions_do_what_they_did(sources: dict[str, Path]) -> None:
    then, today = (run("old_calls.py", source) for source in (sources[FIRST], release.ROOT))
    assert today == then


OLD_START = """
import io, pathlib, sys
from cluster import readiness, spec, up
from certs.kubeconfig import KubeConfig
from cluster.home import Home

home, out = Home(pathlib.Path(sys.argv[1])), io.StringIO()
try:
    reached = up.up(home, {"nodes": 1, "stores": 1, "apiservers": 1, "network": "loopback"}, out=out)
    assert reached and out.getvalue()
    made = spec.load(home)
    (node,) = made.node_names()
    context = KubeConfig.load(home.kubeconfig).ssl_context()
    assert readiness.get(f"{made.server()}/api/v1/nodes/{node}", context)[0] == 200
finally:
    was_running = up.down(home)
assert was_running and not up.down(home)
"""


def test_a_program_of_the_first_release_starts_and_stops_a_cluster(tmp_path: Path) -> None:
    command = [sys.executable, "-c", OLD_START, str(tmp_path / "home")]
    done = subprocess.run(command, cwd=release.ROOT, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")
    assert leftovers.of_cluster(tmp_path / "home") == []
