"""The `balsa` command's way to its own code.

In a wheel that lies in `_lib`, in a checkout beside this folder. It comes first on the path, so that nobody's own
`store`, `node` or `cluster`, be it in the working directory, in PYTHONPATH or in another distribution, is taken for
the one of Balsa.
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
    from balsa_compat import hook

    hook.leave_out()
    from cluster.cli import main as run

    status = run()
    gc.freeze()  # or Python would search all that was imported for garbage, as the process ends
    return status


if __name__ == "__main__":  # how the test kit starts it: by its path, whatever Python finds by name
    sys.exit(main())
