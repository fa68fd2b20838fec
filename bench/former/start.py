"""`balsa up` in an empty directory until it returns, and the memory of all that it has started."""

from __future__ import annotations

import time
from typing import Any

from bench.former import code
from bench.former.code import Code
from bench.former.turns import Figures, compare
from cluster.supervisor import process_table

ROUNDS = 7
SETTLE_S = 20.0  # the figures of Kubernetes are taken 20 s after its start


def run_alone() -> dict[str, Any]:
    """Measure without a baseline commit."""
    return run(code.alone)


def run(versions: code.Versions = code.both) -> dict[str, Any]:
    with versions() as codes:
        compare(codes, start, 1)  # the very first start compiles the API's schemas
        return compare(codes, start, ROUNDS) | compare(codes, memory, 3)


def start(version: Code) -> Figures:
    with version.home() as home:
        began = time.monotonic()
        version.balsa(home, "up")
        return {"balsa up (s)": time.monotonic() - began}


def memory(version: Code) -> Figures:
    with version.home() as home:
        version.balsa(home, "up")
        time.sleep(SETTLE_S)
        pids = version.pids(home)
        everything = [pids["supervisor"], *process_table.descendants(pids["supervisor"])]
        mib = {pid: process_table.pss_bytes(pid) / 2**20 for pid in everything}
    of_each = {f"memory of {name} (PSS, MiB)": mib[pid] for name, pid in pids.items()}
    return {"memory of all processes (PSS, MiB)": sum(mib.values()), **of_each}
