"""The import hook and its table, as a user's program meets them: each case runs in an interpreter of its own."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from textwrap import dedent

import pytest

pytestmark = pytest.mark.slow


ROOT = Path(__file__).parents[2]
PROGRAMS = {
    "a moved module is today's": """
        import cluster.ports, cluster.state.ports as today
        from cluster import ports
        assert cluster.ports is ports is today
        assert today.__name__ == today.__spec__.name == "cluster.state.ports"
    """,
    "a package's row covers its modules": """
        from control_plane.apiserver.cel.library import sets
        import control_plane.cel.library.sets as today
        from control_plane.apiserver.cel import walk  # which the package has lost on the way
        assert sets is today and today.__name__ == "control_plane.cel.library.sets"
    """,
    "an old name is found before it is imported": """
        from importlib.util import find_spec
        assert find_spec("cluster.ports").origin.endswith("state/ports.py")
        assert find_spec("control_plane.apiserver.cel.never") is None
    """,
    "the functions of dataclasses take what was a dataclass": """
        from dataclasses import MISSING, asdict, fields, replace
        from importlib import import_module
        from pprint import pformat
        from balsa_compat.table import MIXINS
        from store.client.types import PutOp
        for module, rows in MIXINS.items():
            for name in (name for name, mixin in rows.items() if mixin.endswith(":Dataclass")):
                record = getattr(import_module(module), name)
                assert record.__module__ == module, f"{name} has moved"
                values = {each.name: each.name for each in fields(record)}
                made = record(**values)
                assert (asdict(made), replace(made)) == (values, made), name
                assert pformat(made, width=1).startswith(name)
        assert replace(PutOp(b"k", b"v"), lease=7) == PutOp(b"k", b"v", 7)
        assert [each.default for each in fields(PutOp)][::2] == [MISSING, 0, False]
    """,
    "what was a named tuple is unpacked, indexed and copied": """
        from store.raft.entry import Group, pack_commands, unpack_commands
        session, numbers, commands = group = Group(5, (1,), (b"x",))
        assert (session, numbers, commands) == group[:] == (5, (1,), (b"x",))
        assert (len(group), 5 in group, group.count(5), group.index((1,))) == (3, True, 1, 1)
        assert group._replace(session=6)._asdict() == {"session": 6, "numbers": (1,), "commands": (b"x",)}
        assert unpack_commands(pack_commands([group])) == [group]
    """,
    "a connection that has lost its base receives into a buffer": """
        from node.ingress.proxy.client_side import ClientConnection
        from node.ingress.proxy.server_side import ServerConnection
        for kind in ClientConnection, ServerConnection:
            assert kind.data_received.__qualname__ == f"{kind.__name__}.data_received"
            connection, received = kind.__new__(kind), []
            connection.data_received = received.append
            connection.get_buffer(-1)[:3] = b"GET"
            connection.buffer_updated(3)
            assert received == [b"GET"]
    """,
    "no old name replaces one of today": """
        from functools import reduce
        from importlib import import_module
        from balsa_compat import hook, table
        hook.leave_out()
        def has(module, name):
            try:
                return reduce(getattr, name.split("."), import_module(module)) is not None
            except (AttributeError, ImportError):
                return False
        assert [name for module, rows in table.NAMES.items() for name in rows if has(module, name)] == []
    """,
    "an old pickle loads": r"""
        import pickle
        from cluster.cluster_spec import ClusterSpec
        assert pickle.loads(b"ccluster.spec\nClusterSpec\n.") is ClusterSpec
        assert pickle.loads(pickle.dumps(ClusterSpec(nodes=7))).nodes == 7
    """,
    "a lost name is imported at its first use": """
        import sys, cluster.plan
        assert "balsa_compat.cluster" not in sys.modules
        assert cluster.plan.service_address("10.0.0.0/8") == "10.0.0.1"
        assert not hasattr(cluster.plan, "never")
    """,
    "a module that became a package has its names and its modules": """
        from cluster.supervisor import Supervisor, loop, heap
        assert Supervisor is loop.Supervisor and heap.__name__ == "cluster.supervisor.heap"
    """,
    "a changed function takes the calls of both releases": """
        from control_plane.api.validation.environment import env_from
        for given in {"secretRef": {}}, [{"secretRef": {}}]:
            (error,) = env_from("from", given)
            assert error.field == ("from[0]" if isinstance(given, list) else "from") + ".secretRef.name"
    """,
    "a call that fits neither release fails as today's": """
        from node.agent.cri_log import offset_of_tail
        try:
            offset_of_tail()
        except TypeError as error:
            said = str(error)
        assert "'file', 'lines', and 'end'" in said
    """,
    "every row leads somewhere, and hides nothing": """
        from importlib import import_module
        from balsa_compat.serving import resolve
        from balsa_compat.table import CALLS, MODULES, NAMES
        import cluster
        for name in *MODULES.values(), *NAMES, *CALLS:
            assert import_module(name).__name__ == name, f"{name} has moved"
        for module, rows in *NAMES.items(), *CALLS.items():
            for name, target in rows.items():
                resolve(target, "__name__" if name == "*" else name.rpartition(".")[2])
        for module, rows in NAMES.items():
            assert not rows.keys() & vars(import_module(module)).keys(), module
    """,
}


def python(*words: str) -> subprocess.CompletedProcess[str]:
    done = subprocess.run([sys.executable, *words], cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done


@pytest.mark.parametrize("program", PROGRAMS.values(), ids=PROGRAMS)
def test_a_program(program: str) -> None:
    python("-c", dedent(program))


def test_a_moved_module_runs_as_a_program(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The table gets a row for the command line as Python starts."""
    row = "from balsa_compat.table import MODULES; MODULES['cluster.former_cli'] = 'cluster.cli'"
    (tmp_path / "sitecustomize.py").write_text(row)
    monkeypatch.setenv("PYTHONPATH", f"{tmp_path}:{ROOT}")
    assert "usage: balsa" in python("-m", "cluster.former_cli", "--help").stdout


@pytest.mark.parametrize(
    ("words", "more"),
    [
        (["-m", "balsa_cluster", "up", "--help"], set()),
        (["balsa_cluster/command.py", "up", "--help"], set()),
        (["-m", "cluster.cli", "down", "--help"], {"balsa_compat.table"}),
        (["-S", "-E", "-c", "import node.runtime.process.shim.spawner"], set()),
    ],
    ids=["the package", "the command", "a module", "a shim"],
)
def test_our_own_processes_run_without_the_hook(words: list[str], more: set[str]) -> None:
    imported = {
        line.rpartition("|")[2].strip() for line in python("-X", "importtime", *words).stderr.splitlines()
    }
    ours = {name for name in imported if name.startswith("balsa_compat")}
    assert ours == {"balsa_compat", "balsa_compat.hook", *more}
