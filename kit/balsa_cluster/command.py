"""The entry point of the `balsa` command."""

from __future__ import annotations

import gc
import sys


def main() -> int:
    if sys.platform == "win32":  # nothing below can be imported there
        sys.exit("balsa: this command needs Linux; on Windows, use WSL 2")
    from balsa_tools.cli import main as run

    status = run()
    gc.freeze()  # otherwise Python would scan all imported objects for garbage at exit
    return status
