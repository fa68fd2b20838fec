"""Finds the git commit of this code, for `balsa --version`. The build hook runs this file too, without Balsa
installed."""

from __future__ import annotations

import subprocess
from contextlib import suppress
from pathlib import Path

_ROOT = Path(__file__).resolve().parents[1]
_TIMEOUT_S = 5.0


def find(root: Path = _ROOT) -> str:
    """Return the commit of a checkout, or the one that a package was built from; "" if it is not known."""
    with suppress(OSError):
        return (root / "COMMIT").read_text().strip()
    if not (root / ".git").exists():  # git would find a repository further up
        return ""
    command = ["git", "-C", str(root), "describe", "--always", "--dirty", "--exclude=*"]
    try:
        return subprocess.run(
            command, capture_output=True, text=True, timeout=_TIMEOUT_S, check=False
        ).stdout.strip()
    except (OSError, subprocess.TimeoutExpired):
        return ""
