"""`balsa logs` with more than the name of one process: which lines, and how they are shown."""

from __future__ import annotations

import heapq
import os
import re
import resource
import sys
import time
from argparse import Namespace
from collections.abc import Callable, Iterable, Iterator
from itertools import cycle

from cluster.client import ClusterClient
from cluster.errors import ClusterError, NoSuchProcess, NotRunning
from cluster.home import Home
from cluster.log_view import sources
from cluster.log_view.lines import Line, Log
from cluster.log_view.sources import Pod, Wanted
from cluster.state import spec_file
from control_plane.api import meta, selectors
from control_plane.api.selectors import LabelSelector, SelectorError

TAIL = 100
FOLLOW_INTERVAL_S = 0.2
LOOK_FOR_LOGS_S = 1.0  # while following, of pods that have just started
COLOURS = (36, 33, 32, 35, 34, 96, 93, 92, 95, 94)
DEFAULT_NAMESPACE = "default"


def run(args: Namespace) -> int:
    home = Home.find()
    if not any(home.logs.glob("*.log")):
        raise NotRunning(f"there is no cluster in {home.root}; `balsa up` starts one")
    wanted = _wanted(home, args)
    logs = list(sources.find(home, wanted))
    _check_names(home, wanted, logs)
    if not logs:
        print("note: there are no logs of such pods", file=sys.stderr)
    since = meta.rfc3339_micro(time.time() - args.since) if args.since is not None else ""
    tail = args.tail if args.tail is not None else None if since else TAIL
    show = _Printer(args)
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))  # each log that is followed is open
    found = []
    for each in logs:
        found.append(show.matching(_recent(each, None if args.grep else tail, since)))
        if not (args.follow and sources.is_live(each.path)):
            each.close()
    lines = list(heapq.merge(*found, key=lambda line: line.time))
    show(lines if tail is None else lines[max(0, len(lines) - tail) :])
    if args.follow:
        _follow(home, args, [each for each in logs if sources.is_live(each.path)], show)
    return 0


def _follow(home: Home, args: Namespace, logs: list[Log], show: Callable[[Iterable[Line]], None]) -> None:
    known = {each.path for each in logs}
    look_at = time.monotonic() + LOOK_FOR_LOGS_S
    while True:
        time.sleep(FOLLOW_INTERVAL_S)
        show(sorted((line for each in logs for line in _more(each)), key=lambda line: line.time))
        if time.monotonic() >= look_at:
            look_at = time.monotonic() + LOOK_FOR_LOGS_S
            wanted = _wanted(home, args)  # new pods have labels too
            new = [
                each
                for each in sources.find(home, wanted)
                if each.path not in known and sources.is_live(each.path)
            ]
            known |= {each.path for each in new}
            for gone in [each for each in logs if not each.path.exists()]:
                show(_more(gone))
                gone.close()
                logs.remove(gone)
                known.discard(gone.path)
            logs += new
            show(line for each in new for line in _recent(each, None, ""))


def _recent(log: Log, tail: int | None, since: str) -> list[Line]:
    try:
        return log.recent(tail, since)
    except FileNotFoundError:  # its pod has just gone
        return []


def _more(log: Log) -> list[Line]:
    try:
        return log.more()
    except OSError:
        return []


# ---- what is asked for


def _wanted(home: Home, args: Namespace) -> Wanted:
    """Convert the arguments into a selection of logs. Raises ClusterError."""
    everything = not (args.names or args.selector or args.all_namespaces or args.namespace or args.components)
    everywhere = args.all_namespaces or everything
    namespace = args.namespace or DEFAULT_NAMESPACE
    names = frozenset(each.removeprefix("pod/").removeprefix("po/") for each in args.names)
    if other := next((each for each in names if "/" in each), None):
        raise ClusterError(f"{other!r} is no pod; to see those of a deployment, select them: -l app=web")
    takes_all = not args.names and (everywhere or bool(args.namespace))
    has_labels = _selected(args.selector) if args.selector else lambda _: takes_all

    def takes(pod: Pod) -> bool:
        return (everywhere or pod.namespace == namespace) and (pod.name in names or has_labels(pod))

    return Wanted(names, everything or args.components, takes, args.container, with_namespace=everywhere)


def _selected(text: str) -> Callable[[Pod], bool]:
    """Match pods by their labels in the API, or else by those saved with their logs."""
    try:
        selector: LabelSelector = selectors.parse_labels(text)
    except SelectorError as error:
        raise ClusterError(f"-l {text}: {error}") from error
    found, _ = ClusterClient(*spec_file.existing()).api("/api/v1/pods")
    labels = {meta.uid_of(each): meta.labels(each) for each in (found or {}).get("items", ())}

    def has_labels(pod: Pod) -> bool:
        return selector.matches(labels.get(pod.uid, pod.labels))

    return has_labels


def _check_names(home: Home, wanted: Wanted, logs: list[Log]) -> None:
    """Raise NoSuchProcess for a name that has no log."""
    found = {part for each in logs for part in each.source.split("/")}
    found |= {sources.component_of(each.source) for each in logs}
    if missing := sorted(wanted.names - found):
        known = ", ".join(sorted(each.stem for each in home.logs.glob("*.log")))
        raise NoSuchProcess(f"there is no log of {missing[0]!r}; there are logs of pods, and of: {known}")


# ---- how it is shown


class _Printer:
    """Each line with its source before it, in a colour of its own on a terminal."""

    def __init__(self, args: Namespace) -> None:
        self._pattern = re.compile(args.grep.encode()) if args.grep else None
        self._timestamps = args.timestamps
        self._is_coloured = sys.stdout.isatty() and not os.environ.get("NO_COLOR")
        self._colours: Iterator[int] = cycle(COLOURS)
        self._heads: dict[str, bytes] = {}

    def __call__(self, lines: Iterable[Line]) -> None:
        out = sys.stdout.buffer
        for line in self.matching(lines):
            is_told = not self._timestamps or line.text.startswith(line.time.encode())
            time = b"" if is_told else line.time.encode() + b" "
            out.write(self._head(line.source) + time + line.text + b"\n")
        out.flush()

    def matching(self, lines: Iterable[Line]) -> list[Line]:
        return [line for line in lines if self._pattern is None or self._pattern.search(line.text)]

    def _head(self, source: str) -> bytes:
        if source not in self._heads:
            head = f"[{source}]"
            coloured = f"\x1b[{next(self._colours)}m{head}\x1b[0m" if self._is_coloured else head
            self._heads[source] = f"{coloured} ".encode()
        return self._heads[source]
