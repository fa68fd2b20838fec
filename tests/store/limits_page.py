"""Reads the figures of docs/limits.md, in bytes, seconds and pieces."""

from __future__ import annotations

import re
from pathlib import Path

PAGE = Path(__file__).parents[2] / "docs" / "limits.md"
UNITS = {"KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "minutes": 60, "hour": 3600, "days": 86400}
FIGURE = re.compile(rf"(\d[\d,]*(?:\.\d+)?)(?: ({'|'.join(UNITS)}))?")


def figures(what: str) -> list[float]:
    """Return the figures of the one row that begins with `what`, from left to right."""
    (row,) = (line for line in PAGE.read_text().splitlines() if line.startswith(f"| {what}"))
    text = re.sub(r"`[^`]*`|\([^)]*\)|\b[45]\d\d [A-Z][a-z]{2}", "", row.split("|", 2)[2])
    return [float(number.replace(",", "")) * UNITS.get(unit, 1) for number, unit in FIGURE.findall(text)]
