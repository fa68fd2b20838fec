"""The memory of a default cluster five minutes after heavy use, beside what it had before.

The load is `balsa bench` again and again, which deletes what it makes. The store is compacted every 30 s, so that
nothing of the load is left in it at the end. BENCH_LOAD_S shortens the hour.
"""

from __future__ import annotations

import os
import time
from typing import Any

from bench.former import code
from bench.former.start import SETTLE_S, pss_mib

LOAD_S = float(os.environ.get("BENCH_LOAD_S", 3600))
REST_S = 300.0


def run() -> dict[str, Any]:
    with code.alone() as codes, (today := codes[code.TODAY]).home() as home:
        today.balsa(home, "up", "--flag=apiserver=--etcd-compaction-interval=30s")
        time.sleep(SETTLE_S)
        taken = {"idle": pss_mib(today, home)}
        end_s = time.monotonic() + LOAD_S
        while time.monotonic() < end_s:
            today.balsa(home, "bench")
        taken["at the end of the load"] = pss_mib(today, home)
        time.sleep(REST_S)
        taken["five minutes later"] = pss_mib(today, home)
    return {
        "load (s)": LOAD_S,
        "PSS (MiB)": taken,
        "later / idle": taken["five minutes later"]["all"] / taken["idle"]["all"],
    }
