"""How long `balsa open` takes until it serves a snapshot of 2 GiB. The file is in the page cache."""

from __future__ import annotations

import subprocess
import sys
import time
from typing import Any

from bench.cluster.home import fresh_home
from control_plane.api import protobuf
from tests.control_plane.api import samples
from tests.control_plane.apiserver.past import snapshots

PODS, REVISIONS = 150_000, 3


def run() -> dict[str, Any]:
    pod = samples.large_pod()
    pod["metadata"]["annotations"]["padding"] = "x" * 2500  # in place of managed fields
    value = protobuf.encode(pod)
    writes = [(f"/registry/pods/team-{n % 500}/web-{n}", value) for n in range(PODS)] * REVISIONS
    with fresh_home() as home:
        path = home.root / "snapshot.db"
        snapshots.write(path, writes)
        began = time.monotonic()
        subprocess.run([sys.executable, "-m", "cluster.cli", "open", path, "true"], check=True)
        return {"open (s)": round(time.monotonic() - began, 1), "size (MiB)": path.stat().st_size // 2**20}
