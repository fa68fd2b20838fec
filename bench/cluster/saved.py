"""`balsa up --from` beside a plain `balsa up`, in turns.

The file has 1,000 objects and 200 MiB that cannot be compressed, half in a volume and half in an image. Each start
has an empty store of images, as on another machine. The file is in the page cache.
"""

from __future__ import annotations

import hashlib
import json
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from bench.cluster import shell_image
from bench.cluster.home import fresh_home
from bench.former.turns import Figures, compare
from cluster.client import ClusterClient
from cluster.home import Home
from cluster.state import spec_file

ROUNDS = 5
CONFIG_MAPS = 760  # an empty cluster has about 240 objects
HALF_BYTES = 100 << 20
IMAGE = "bench/data:1"


def run() -> dict[str, Any]:
    with fresh_home() as home:
        file = home.root / "saved.balsa"
        began = _prepare(home)
        _balsa(home, "save", str(file))
        saving = {
            "balsa save (s)": round(time.monotonic() - began, 2),
            "size (MiB)": file.stat().st_size >> 20,
        }
        _balsa(home, "down", "--now")
        return saving | compare({"up": (), "up --from": ("--from", str(file))}, _start, ROUNDS)


def _prepare(home: Home) -> float:
    """Fill a cluster, and return the time at which that is done."""
    _balsa(home, "up")
    spec = spec_file.load(home)
    assert spec is not None
    client, base = ClusterClient(home, spec), "/api/v1/namespaces/default"
    for number in range(CONFIG_MAPS):
        client.change(
            "POST", f"{base}/configmaps", {"metadata": {"name": f"c{number}"}, "data": {"a": "x" * 1024}}
        )
    template = {"spec": {"containers": [{"name": "c", "image": IMAGE}]}}
    client.change("POST", f"{base}/podtemplates", {"metadata": {"name": "t"}, "template": template})
    volume = home.nodes / "node-1/local-volumes/data"
    volume.mkdir(parents=True)
    (volume / "data").write_bytes(os.urandom(HALF_BYTES))
    _load_image(home, home.root / "image.tar")
    return time.monotonic()


def _load_image(home: Home, archive: Path) -> None:
    layer = shell_image.tar({"data": os.urandom(HALF_BYTES)})
    config = {"rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}}
    manifest = [{"Config": "config", "RepoTags": [IMAGE], "Layers": ["layer"]}]
    documents = {"config": json.dumps(config).encode(), "manifest.json": json.dumps(manifest).encode()}
    archive.write_bytes(shell_image.tar({**documents, "layer": layer}))
    _balsa(home, "image", "load", str(archive))


def _start(flags: tuple[str, ...]) -> Figures:
    with fresh_home() as home:
        began = time.monotonic()
        _balsa(home, "up", *flags)
        return {"until the cluster is ready (s)": time.monotonic() - began}


def _balsa(home: Home, *words: str) -> None:
    own = {"BALSA_HOME": str(home.root), "BALSA_IMAGES": str(home.images / ".store")}
    command = [sys.executable, "-m", "cluster.cli", *words]
    subprocess.run(command, env={**os.environ, **own}, check=True, stdout=subprocess.DEVNULL)
