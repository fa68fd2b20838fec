"""The commands that are typed often wait for nothing but their imports, so the slow ones are kept out."""

import os
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from balsa_launcher.components import COMPONENTS
from balsa_launcher.home import Home
from balsa_launcher.state import spec_file
from balsa_tools.commands import COMPONENT_NAMES

ROOT = Path(__file__).resolve().parents[2]
PROGRAM = """
import atexit, sys
atexit.register(lambda: print(*sys.modules, file=open(sys.argv[0], "w")))
del sys.argv[0]
from balsa_cluster.command import main
main()
"""
NEVER = {
    "asyncio",
    "aiohttp",
    "cryptography",
    "balsa_store.client",
    "yaml",
    "balsa_launcher.settings",
    "balsa_node.runtime.interface",
}
WITHOUT_REQUESTS = {*NEVER, "ssl", "hashlib", "socket", "balsa_launcher.components"}
# Scripts run `balsa store get` in loops, so it must not wait for the modules of the store's other commands.
# `--help` ends it after the parsing, because the error about a missing cluster needs further modules.
NOT_FOR_KEYS = {
    "balsa_base.program.client_faults",
    "balsa_launcher.cluster_spec",
    "balsa_launcher.health",
    "balsa_store.mvcc.query",
    "balsa_tools.commands.store.leases",
    "http.client",
}


@pytest.mark.costly
@pytest.mark.parametrize(
    ("words", "needed", "unwanted"),
    [
        ("--help", "argparse", {*WITHOUT_REQUESTS, "json", "msgspec"}),
        ("env", "balsa_launcher.store_access", WITHOUT_REQUESTS),
        ("status", "balsa_tools.commands.status", NEVER),
        ("store get --help", "balsa_tools.commands.store.keys", NOT_FOR_KEYS),
        ("store put --help", "balsa_tools.commands.store.keys", NOT_FOR_KEYS),
        (
            "store lease grant --help",
            "balsa_tools.commands.store.leases",
            {"balsa_tools.commands.store.keys"},
        ),
        ("store del --help", "balsa_tools.commands.store.keys", NOT_FOR_KEYS),
    ],
)
def test_a_frequent_command_does_without_the_slow_imports(tmp_path, words, needed, unwanted):
    home = Home(tmp_path / "home")
    listing = tmp_path / "modules"
    home.root.mkdir()
    spec_file.write(home, spec_file.create())
    environment = {**os.environ, "BALSA_HOME": str(home.root)}
    command = [sys.executable, "-c", PROGRAM, listing, *words.split()]
    subprocess.run(command, cwd=ROOT, env=environment, check=True)
    imported = set(listing.read_text().split())
    assert needed in imported
    assert imported & unwanted == set()
    assert all(map(find_spec, unwanted)), "a module was renamed, so its absence proves nothing"


def test_the_help_names_the_components_that_there_are():
    assert tuple(COMPONENTS) == COMPONENT_NAMES, (
        "update COMPONENT_NAMES in tools/balsa_tools/commands/__init__.py"
    )


@pytest.mark.parametrize("has_port", [True, False])
def test_clients_learn_of_every_member_even_if_its_port_is_not_stored(tmp_path, monkeypatch, has_port):
    home = Home(tmp_path)
    spec = spec_file.create()
    if not has_port:
        del spec.ports["store-2/client"]
    spec_file.write(home, spec)
    monkeypatch.setenv("BALSA_HOME", str(tmp_path))
    assert len(spec_file.existing(for_clients=True)[1].store_endpoints()) == 3
