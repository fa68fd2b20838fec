"""Scripts run `balsa store get` in loops, so it must not wait for the modules of other commands."""

import subprocess
import sys

PARSE = """
import sys
from balsa_tools.commands import parser
parser._parse(sys.argv[1:])
print(*sys.modules)
"""
OTHERS = {
    "balsa_launcher.health",
    "balsa_store.mvcc.query",
    "balsa_tools.commands.store.grammar",
    "http.client",
}


def imported_by(*words):
    done = subprocess.run([sys.executable, "-c", PARSE, "store", *words], capture_output=True, check=True)
    return set(done.stdout.decode().split())


def test_the_commands_for_keys_import_only_what_they_need():
    for action in ("get", "put", "del"):
        assert not imported_by(action, "key") & OTHERS
    assert imported_by("requests") & OTHERS
