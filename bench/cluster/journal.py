"""What the journal costs a write, and how fast `balsa at` answers: a day, 10,000 pods and a million changes.

The day is made up and goes through the recorder's own parts, whose processor time is counted: the note of the API
server that answers, and all that the recorder does with the change. "Answer" is a whole `balsa at TIME true`, which
ends when the state is served; kubectl's own time comes on top, as with any cluster."""

from __future__ import annotations

import os
import random
import subprocess
import sys
import time
from itertools import islice
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import orjson

from bench.cluster.home import fresh_home
from bench.report import spread
from cluster.home import Home
from cluster.past import server
from control_plane.apiserver.authn.user import UserInfo
from control_plane.apiserver.messages import Request
from control_plane.apiserver.recording.authors import CAUSE, WORKING, Authors
from control_plane.apiserver.recording.backlog import BATCH, Backlog
from control_plane.apiserver.recording.follower import recorded
from control_plane.apiserver.routes import request_info
from control_plane.journal import Kind
from control_plane.journal.notes import NOTES, NoteReader, NoteWriter
from control_plane.journal.writer import DAY_MS, Bounds, JournalWriter
from store.client.types import Event, KeyValue
from tests.control_plane.api import samples

PODS, OWNERS, CHANGES = 10_000, 200, 1_000_000
FLUSHED = 200  # changes at once, as of so many writes a second
MOMENTS = 11
COMMAND = Path(__file__).parents[2] / "balsa_cluster" / "command.py"
BARS = {
    "write (µs)": 20,
    "change (bytes)": 400,
    "first, running (s)": 1.5,
    "first, down (s)": 3,
    "next (s)": 0.1,
}


def run() -> dict[str, Any]:
    with fresh_home() as home:
        _balsa(home, "up", "--flag=apiserver=--journal-max-bytes=0")  # the made-up journal is the only one
        figures = write_day(home.journal, CHANGES)
        try:
            figures["first, running (s)"] = _at(home, 700)
            figures["next, a minute away (s)"] = spread([_at(home, 701 + n) for n in range(MOMENTS)])
            figures["next, hours away (s)"] = spread([_at(home, 5 + 127 * n) for n in range(MOMENTS)])
            figures["history of one pod (s)"] = _balsa(home, "history", f"pod/{_name(7)}")
            _balsa(home, "down")
            figures["first, down (s)"] = _at(home, 300)
        finally:
            server.end(home.past)
    return figures | {"bars": BARS}


def _at(home: Home, minutes_ago: int) -> float:
    return _balsa(home, "at", f"-{minutes_ago}m", "true")


def _balsa(home: Home, *words: str) -> float:
    environment = {**os.environ, "BALSA_HOME": str(home.root)}
    began = time.monotonic()
    subprocess.run(
        [sys.executable, "-P", COMMAND, *words], env=environment, check=True, stdout=subprocess.DEVNULL
    )
    return round(time.monotonic() - began, 3)


def write_day(directory: Path, changes: int) -> dict[str, Any]:
    (directory / NOTES).mkdir(parents=True)
    pods, backlog, notes = _Pods(), Backlog(None), NoteReader(directory)
    writer, authors = JournalWriter(directory, Bounds(), None), Authors(NoteWriter(directory), time.time)
    request = cast(Request, SimpleNamespace(headers={"User-Agent": "balsa-node/v1.36.0", CAUSE: "1"}))
    info = request_info("PATCH", "/api/v1/namespaces/default/pods/web/status", {})
    working = (request, info, UserInfo("system:node:node-1"))
    used_s, start_ms = 0.0, int(time.time() * 1000) - DAY_MS
    for done in range(0, changes, FLUSHED):
        now_ms = start_ms + DAY_MS * done // changes
        events = [pods.change(done + 2 + each, now_ms) for each in range(FLUSHED)]
        began_s = time.process_time()
        if not writer.is_open or writer.is_full(now_ms):
            new = writer.begin(done + 1, now_ms)
            kept = (recorded(key, 1, now_ms, Kind.KEPT, value, None) for key, value in pods.values.items())
            while batch := list(islice(filter(None, kept), BATCH)):
                new.keep(batch)
            writer.take(new, now_ms)
        for event in events:
            WORKING.set(working)
            authors.wrote(event.kv.key, event.kv.mod_revision, True)
            backlog.saw(event, now_ms)
        backlog.learn(notes.read(float("inf")))  # minutes pass, in which old files of notes are removed
        revision = backlog.complete(done + 1 + FLUSHED, 0)
        writer.append(backlog.take(revision))
        backlog.forget(revision)
        used_s += time.process_time() - began_s
    writer.close()
    authors.close()
    return {
        "pod (bytes)": len(events[0].kv.value),
        "write (µs)": round(used_s / changes * 1e6, 1),
        "change (bytes)": sum(each.stat().st_size for each in directory.glob("*.journal")) // changes,
    }


def _name(number: int) -> str:
    return f"app{number % OWNERS}-5d4f8c7b9-{number * 7919 % 0xFFFFF:05x}"


class _Pods:
    """Each has its own name, uid, addresses and container, and each change brings new times."""

    def __init__(self) -> None:
        self._random = random.Random(1)
        self._pods = [(f"/registry/pods/default/{_name(n)}".encode(), self._pod(n)) for n in range(PODS)]
        self.values = {key: b"2026-01-01T00:00:00Z".join(parts) for key, parts in self._pods}

    def _pod(self, number: int) -> list[bytes]:
        pod, uid = samples.large_pod(), self._random.randbytes(16).hex("-", 4)
        del pod["metadata"]["resourceVersion"]
        pod["metadata"] |= {"name": _name(number), "uid": uid, "labels": {"app": f"app{number % OWNERS}"}}
        pod["metadata"]["ownerReferences"][0]["uid"] = (
            random.Random(number % OWNERS).randbytes(16).hex("-", 4)
        )
        pod["spec"]["nodeName"] = f"node-{number // 100}"
        pod["status"]["podIP"] = f"10.244.{number // 100}.{number % 100}"
        pod["status"]["containerStatuses"][0]["containerID"] = f"process://{self._random.randbytes(32).hex()}"
        return orjson.dumps(pod).split(b"2026-01-01T00:00:00Z")

    def change(self, revision: int, now_ms: int) -> Event:
        key, parts = self._random.choice(self._pods)
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(now_ms / 1000))
        self.values[key] = now.encode().join(parts)
        return Event(KeyValue(key, self.values[key], 1, revision, 2))
