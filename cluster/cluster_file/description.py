"""What a cluster file says."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any


@dataclass(slots=True)
class Description:
    """`chosen` has settings as `settings.apply` takes them. `images` has names and the paths of archives."""

    name: str = ""
    chosen: dict[str, Any] = field(default_factory=dict)
    images: list[str | Path] = field(default_factory=list)
    manifests: list[Path] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
