"""Benchmarks: pytest-benchmark for the cores, drivers for the whole system.

    python -m bench                 one table, then the usual drivers
    python -m bench quick           only that table
    python -m bench start pods      chosen drivers
    pytest bench                    the cores

A driver prints what it measured and writes it to bench/results/, with the command, the machine and the commit.

Nothing that a driver starts asks anybody beyond this machine, or touches the user's images.
"""

import atexit
import os
import shutil
import tempfile

os.environ["BALSA_OFFLINE"] = "1"
os.environ["BALSA_QUICK_STOP"] = "1"  # the grace period of a pod that sleeps is not what we measure
os.environ["BALSA_IMAGES"] = tempfile.mkdtemp(prefix="balsa-images-")
atexit.register(shutil.rmtree, os.environ["BALSA_IMAGES"], ignore_errors=True)
