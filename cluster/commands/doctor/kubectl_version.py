"""Checks whether this machine has a kubectl that works with Balsa."""

from __future__ import annotations

import json
import re
import shutil
import subprocess

from cluster.commands.doctor.finding import Finding
from store.component.overload import stretched

OLDEST_KUBECTL = 27
KUBECTL_TIMEOUT_S = 10.0


def kubectl() -> Finding:
    found = shutil.which("kubectl")
    if found is None:
        return Finding(
            "kubectl", "is not installed", ("to install it, see https://kubernetes.io/docs/tasks/tools/",)
        )
    minor = _minor_version(found)
    if minor is None:
        return Finding("kubectl", found, ("its version cannot be determined",))
    if minor < OLDEST_KUBECTL:
        return Finding(
            "kubectl", f"{found} is 1.{minor}", (f"the oldest supported version is 1.{OLDEST_KUBECTL}",)
        )
    return Finding("kubectl", f"{found} is 1.{minor}")


def _minor_version(kubectl: str) -> int | None:
    try:
        done = subprocess.run(
            [kubectl, "version", "--client", "-o", "json"],
            capture_output=True,
            timeout=stretched(KUBECTL_TIMEOUT_S),
            check=False,
        )
        return int(re.sub(r"\D", "", json.loads(done.stdout)["clientVersion"]["minor"]))
    except (OSError, subprocess.TimeoutExpired, ValueError, KeyError):
        return None
