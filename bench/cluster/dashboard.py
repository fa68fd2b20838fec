"""How fast the dashboard is with 1,000 nodes and 10,000 pods: until the first view, and while 100 changes come each
second. The cluster is made up, so that the page alone is measured; it needs Chromium."""

from __future__ import annotations

import asyncio
import statistics
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from cluster.dashboard.board import Board
from tests import browser
from tests.cluster.dashboard import crowd

NODES, PODS, CHANGES = 1000, 10_000, 100
VIEWS = 5
WATCHED_S = 10
BARS = {"first view (ms)": 1000, "frame's work, p99 (ms)": 16}

# From the navigation until the list has rows and the map its pods.
SHOWN = f"""new Promise((done) => {{
  const count = () => document.querySelector(".grid")?.getAttribute("aria-rowcount") ?? 0;
  const drawn = () => requestAnimationFrame(() => done(performance.now()));
  const look = () => (count() >= {PODS} ? drawn() : setTimeout(look, 2));
  look();
}})"""
# The work of each frame: a callback at its beginning, and a message that is handled after it was drawn.
FRAMES = f"""new Promise((done) => {{
  const times = [], end = performance.now() + {WATCHED_S * 1000}, channel = new MessageChannel();
  let began = 0;
  channel.port1.onmessage = () => {{ times.push(performance.now() - began); }};
  const frame = () => {{
    began = performance.now();
    channel.port2.postMessage(0);
    if (began < end) requestAnimationFrame(frame); else setTimeout(() => done(times), 50);
  }};
  requestAnimationFrame(frame);
}})"""


def run() -> dict[str, Any]:
    return asyncio.run(_run())


async def _run() -> dict[str, Any]:
    board = Board(lambda: int(time.time() * 1000))
    crowd.fill(board, NODES, PODS)
    with tempfile.TemporaryDirectory() as directory:
        async with crowd.served(Path(directory), board) as link:
            changing = asyncio.create_task(crowd.change(board, CHANGES))
            try:
                return await asyncio.to_thread(_measure, link, Path(directory) / "profile")
            finally:
                changing.cancel()
                with suppress(asyncio.CancelledError):
                    await changing


def _measure(link: str, profile: Path) -> dict[str, Any]:
    with browser.started(profile) as page:
        page.open(link)
        views = [page.run(SHOWN)]
        for _ in range(VIEWS):
            page.call("Page.reload")
            views.append(page.until(SHOWN))
        page.call("Performance.enable", timeDomain="threadTicks")
        before_s = _used_s(page)
        frames = sorted(page.run(FRAMES))
        used_s = _used_s(page) - before_s
        assert not page.console, page.console
    return {
        "first view (ms)": round(statistics.median(views)),
        "frames in each second": round(len(frames) / WATCHED_S),
        "processor time of the page for a frame (ms)": round(used_s * 1000 / len(frames), 1),
        "frame's work, median (ms)": round(statistics.median(frames), 1),
        "frame's work, p99 (ms)": round(frames[int(len(frames) * 0.99)], 1),
        "bars": BARS,
    }


def _used_s(page: browser.Page) -> float:
    """Processor time of the page's main thread."""
    metrics = page.call("Performance.getMetrics")["metrics"]
    return float(next(each["value"] for each in metrics if each["name"] == "TaskDuration"))
