"""`balsa export DIR`: what somebody needs who was not there. Objects and events are left out while no API server
answers; Secrets always are, and in the journal they are encrypted with a key that stays behind."""

from __future__ import annotations

import shutil
from argparse import ArgumentParser, Namespace
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import orjson

from cluster.client import ClusterClient
from cluster.errors import ClusterError
from cluster.home import Home
from cluster.lifecycle import crash_loop
from cluster.past import journals
from cluster.state import spec_file
from control_plane.api import meta

POD_LOGS = ("logs/pods", "logs/ended")
EVENTS = "events.txt"


def arguments(parser: ArgumentParser) -> None:
    parser.add_argument("directory", type=Path, metavar="DIR", help="where to write; it may exist")


def run(args: Namespace) -> int:
    home, _ = spec_file.existing()
    if complaint := export(home, args.directory):
        print(f"note: without objects and events, since no API server answers: {complaint}")
    print(f"wrote logs, events, objects and the journal to {args.directory}")
    return 0


def export(home: Home, directory: Path) -> str:
    """Write the export, and return why objects and events are missing, or "". Raises ClusterError."""
    spec = spec_file.load(home)
    assert spec is not None  # there is a cluster
    try:
        directory.mkdir(parents=True, exist_ok=True)
        shutil.copytree(home.logs, directory / "components", dirs_exist_ok=True)
        for node in home.nodes.glob("*/"):
            for logs in POD_LOGS:
                if (node / logs).is_dir():
                    shutil.copytree(node / logs, directory / "pods", dirs_exist_ok=True)
        journals.copy(home, Home(directory).journal)
        _write(directory / "processes.json", crash_loop.rows(home))
        return _export_objects(ClusterClient(home, spec), directory)
    except (OSError, shutil.Error) as error:
        raise ClusterError(f"cannot write to {directory}: {error}") from error


def _export_objects(ask: ClusterClient, directory: Path) -> str:
    served, complaint = ask.api("/apis")
    if served is None:
        return complaint
    groups = ["/api/v1", *(f"/apis/{each['preferredVersion']['groupVersion']}" for each in served["groups"])]
    objects = directory / "objects"
    objects.mkdir(exist_ok=True)
    for root in groups:
        for resource in _listable(ask, root):
            found, _ = ask.api(f"{root}/{resource}")
            if found and found["items"]:
                group = root.split("/")[2] if root.startswith("/apis/") else ""
                _write(objects / f"{resource}{'.' * bool(group)}{group}.json", found)
    events, _ = ask.api("/api/v1/events")
    (directory / EVENTS).write_text("".join(_lines((events or {}).get("items", []))))
    return ""


def _listable(ask: ClusterClient, root: str) -> Iterator[str]:
    found, _ = ask.api(root)
    for each in (found or {}).get("resources", ()):
        if "list" in each["verbs"] and each["name"] not in ("secrets", "events") and "/" not in each["name"]:
            yield each["name"]


def _lines(events: list[dict[str, Any]]) -> Iterator[str]:
    """Format events, the earliest first."""
    for each in sorted(events, key=_time):
        about = each.get("involvedObject") or {}
        kind, name = about.get("kind", ""), about.get("name", "")
        where = f"{meta.namespace_of(each)} {kind}/{name}"
        message = " ".join(str(each.get("message", "")).split())
        yield f"{_time(each)} {each.get('type')} {each.get('reason')} {where}: {message}\n"


def _time(event: dict[str, Any]) -> str:
    return str(
        event.get("lastTimestamp") or event.get("eventTime") or event["metadata"].get("creationTimestamp")
    )


def _write(path: Path, document: Any) -> None:
    path.write_bytes(orjson.dumps(document, option=orjson.OPT_INDENT_2))
