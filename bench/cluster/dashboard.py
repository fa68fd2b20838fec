"""The driver `dashboard`: the page before 1,000 simulated nodes and 10,000 pods, in Chromium. It measures the time
until the first view, and the frames while 25 pods start and end each second."""

import asyncio
import itertools
import os
import re
import shutil
import statistics
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import aiohttp
import uvloop

from balsa_tools.bench import objects, plan
from balsa_tools.bench.generator import Pace
from bench import turns
from bench.cluster import target
from bench.cluster.target import ONE_OF_EACH, RUN, Target
from bench.report import spread
from bench.sizes import scaled
from bench.turns import Figures
from bench.versions import Code

LINK = r"http://\S+#login=\S+"
_VIEWS = 5
_TIMEOUT_S = 120.0
_FLAGS = (
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync", "--host-resolver-rules=MAP * ~NOTFOUND , EXCLUDE 127.0.0.1",
    "--remote-debugging-port=0", "--window-size=1440,900",
)  # fmt: skip
# The milliseconds from the navigation until the list has so many rows, and is drawn.
_SHOWN = """new Promise((done) => {
  const count = () => document.querySelector(".grid")?.getAttribute("aria-rowcount") ?? 0;
  const look = () => (count() > %d ? requestAnimationFrame(() => done(performance.now())) : setTimeout(look, 2));
  look();
})"""
# The work of each frame, from a callback at its beginning to a message that is handled after it was drawn.
_FRAMES = """new Promise((done) => {
  const times = [], end = performance.now() + 1000 * %d, channel = new MessageChannel();
  let began = 0;
  channel.port1.onmessage = () => { times.push(performance.now() - began); };
  const frame = () => {
    began = performance.now();
    channel.port2.postMessage(0);
    if (began < end) requestAnimationFrame(frame); else setTimeout(() => done(times), 50);
  };
  requestAnimationFrame(frame);
})"""


def run() -> dict[str, Any]:
    if not _chromium():
        raise SystemExit("this driver needs Chromium, on the PATH or in $CHROMIUM")
    return turns.of_versions(_of_version)


def _chromium() -> str:
    return os.environ.get("CHROMIUM") or shutil.which("chromium") or shutil.which("google-chrome") or ""


def _of_version(code: Code) -> Figures:
    pods = scaled(10_000)
    with (
        target.started(code, *ONE_OF_EACH, "--nodes=0", f"--hollow-nodes={scaled(1000)}") as cluster,
        tempfile.TemporaryDirectory(prefix="browser-", ignore_cleanup_errors=True) as profile,
    ):
        pod = objects.Template(objects.pod_to_start(RUN, objects.PAUSE_IMAGE))
        uvloop.run(cluster.namespace.fill(plan.POD, pod, range(pods)))
        dashboard = [*code.program("balsa_cluster"), "dashboard", "--no-open", "--http"]
        browser = [_chromium(), *_FLAGS, *(["--no-sandbox"] if os.geteuid() == 0 else [])]
        with (
            announced(dashboard, LINK, BALSA_HOME=str(cluster.home.root)) as link,
            announced(
                [*browser, f"--user-data-dir={profile}"], r"(?<=ws://)[\d.:]+", TMPDIR=profile
            ) as address,
        ):
            return uvloop.run(_measure(cluster, pods, f"{link}&view=cluster", address))


@contextmanager
def announced(command: list[str], pattern: str, **variables: str) -> Iterator[str]:
    """Run a server, and yield the address that it prints."""
    with subprocess.Popen(
        command, env=os.environ | variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as process:
        try:
            found = next(filter(None, (re.search(pattern, line) for line in process.stdout or ())), None)
            if found is None:
                raise subprocess.CalledProcessError(process.wait(), command)
            yield found[0]
        finally:
            process.terminate()
            process.communicate()


async def _measure(cluster: Target, pods: int, link: str, address: str) -> Figures:
    seconds = scaled(10, least=2)
    step = target.step("pod-start")
    async with aiohttp.ClientSession() as session, cluster.load(step) as changes:
        tab = await (await session.put(f"http://{address}/json/new")).json()
        page = _Page(await session.ws_connect(tab["webSocketDebuggerUrl"]))
        await page.call("Page.enable")
        views_ms = [await page.view_ms(pods, "Page.navigate", url=link)]
        views_ms += [await page.view_ms(pods, "Page.reload") for _ in range(_VIEWS - 1)]
        await page.call("Performance.enable", timeDomain="threadTicks")
        before_s = await page.cpu_s()
        changing = target.measure(changes, step, Pace(50, seconds, rate=25))
        frames_ms, changed = await asyncio.gather(page.run(_FRAMES % seconds), changing)
        used_s = await page.cpu_s() - before_s
    return {
        "first view (ms)": statistics.median(views_ms),
        "started pods per s": changed.per_s,
        "frames per s": len(frames_ms) / seconds,
        "CPU time of the page for a frame (ms)": used_s * 1e3 / len(frames_ms),
        **{
            f"a frame's work, {percentile} (ms)": spread(frames_ms)[percentile]
            for percentile in ("p50", "p99")
        },
    }


class _Page:
    """A tab, by the DevTools protocol."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self._socket = socket
        self._numbers = itertools.count(1)

    async def call(self, method: str, **params: Any) -> Any:
        await self._socket.send_json(
            {"id": (number := next(self._numbers)), "method": method, "params": params}
        )
        answer = await self._next("id", number)
        if "error" in answer or "exceptionDetails" in answer["result"]:
            raise RuntimeError(f"{method}: {answer}")
        return answer["result"]

    async def run(self, script: str) -> Any:
        answer = await self.call("Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True)
        return answer["result"]["value"]

    async def view_ms(self, rows: int, method: str, **params: Any) -> float:
        await self.call(method, **params)
        await self._next("method", "Page.domContentEventFired")
        return float(await self.run(_SHOWN % rows))

    async def cpu_s(self) -> float:
        """Return the CPU time of the page's main thread."""
        metrics = (await self.call("Performance.getMetrics"))["metrics"]
        return float(next(metric["value"] for metric in metrics if metric["name"] == "TaskDuration"))

    async def _next(self, key: str, value: object) -> Any:
        async with asyncio.timeout(_TIMEOUT_S):
            while (message := await self._socket.receive_json()).get(key) != value:
                pass
        return message
