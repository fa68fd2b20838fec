"""The entry point of the `balsa` command, which finds and runs the command's code.

In a wheel that code is in `_lib`, and in a checkout beside this folder. It is put first on `sys.path`, so that a
user's own `store`, `node` or `cluster` package (in the working directory, in PYTHONPATH or in another distribution)
is not taken for Balsa's.
"""

from __future__ import annotations

import gc
import sys
from pathlib import Path

INSTALLED = Path(__file__).resolve().parent / "_lib"
CHECKOUT = Path(__file__).resolve().parents[1]


def main() -> int:
    if sys.platform == "win32":  # nothing below can be imported there
        sys.exit("balsa: this command needs Linux; on Windows, use WSL 2")
    sys.path.insert(0, str(INSTALLED if INSTALLED.is_dir() else CHECKOUT))
    from cluster.cli import main as run

    status = run()
    gc.freeze()  # otherwise Python would scan all imported objects for garbage at exit
    return status


# The test kit runs this file by its path, so that no other module of this name is used.
if __name__ == "__main__":
    sys.exit(main())
