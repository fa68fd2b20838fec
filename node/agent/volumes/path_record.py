"""Remembers whether a hostPath is the node's or the machine's, so that no change on the machine moves a volume."""

from __future__ import annotations

import threading
from pathlib import Path
from typing import Literal

import msgspec

from certs.files import write_atomic
from node.agent.errors import VolumeError

Side = Literal["node", "machine"]

_FILE = "host-paths.json"
_MAX_PATHS = 4096  # the oldest path is then forgotten, and decided again at its next use
_changing = threading.Lock()


class Record(msgspec.Struct):
    format: Literal[1] = 1
    prefers_machine: bool = False  # as up to 0.4.0, system paths too are the machine's
    paths: dict[str, Side] = {}


def read(node_root: Path) -> Record | None:
    """Return a node's record, or None if it has none. Raises VolumeError, OSError."""
    try:
        return msgspec.json.decode((node_root / _FILE).read_bytes(), type=Record)
    except FileNotFoundError:
        return None
    except (msgspec.DecodeError, UnicodeError) as error:
        raise VolumeError(
            f"{node_root / _FILE} is damaged or of a newer Balsa ({error}); "
            "delete it to have each hostPath decided again"
        ) from error


def write(node_root: Path, record: Record) -> None:
    """Store a node's record. Raises OSError."""
    record.paths = dict([each for each in record.paths.items() if each[0].isprintable()][-_MAX_PATHS:])
    node_root.mkdir(parents=True, exist_ok=True)
    write_atomic(node_root / _FILE, msgspec.json.encode(record))


def add(node_root: Path, path: str, side: Side) -> None:
    """Record the side of a path, unless it has one. Raises VolumeError, OSError."""
    with _changing:
        record = read(node_root) or Record()
        if path not in record.paths:
            record.paths[path] = side
            write(node_root, record)


def exists(node_root: Path) -> bool:
    return (node_root / _FILE).exists()
