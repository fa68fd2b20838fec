"""`balsa up --watch`: builds and applies again after each edit, and shows the pods' logs meanwhile.

An edit of the cluster file runs the whole of `balsa up` again. Any other edit leaves the cluster's own processes
alone, and prints one line. A newer edit ends the wait for the pods of an earlier one.
"""

from __future__ import annotations

import os
import signal
import sys
import time
from argparse import Namespace
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from pathlib import Path

from cluster.application import answers, watched
from cluster.application.edits import Edits
from cluster.application.inventory import Inventory
from cluster.client import ClusterClient
from cluster.cluster_file import reader
from cluster.cluster_file.description import Build, Description
from cluster.commands import application, parser, project_file, start
from cluster.commands.image import wanted
from cluster.errors import ClusterError, Interrupted, NotRunning, Superseded
from cluster.home import Home
from cluster.lifecycle import builds, tools
from cluster.lifecycle.progress import Progress
from cluster.log_view import merge
from cluster.log_view.sources import Wanted
from cluster.past.history_text import printable
from cluster.state import spec_file
from cluster.wording import counted
from component_base.program import threads
from node import forks, linux
from node.images import store
from node.images.reference import normalise

_ROUTINE = (" applied", " restarted", " ready", " unchanged", " for rollbacks")

# All of `balsa up`. It is given the time at which it began, and a function that tells of a newer edit.
_Up = Callable[[Description, float, Callable[[], bool]], object]


def run(args: Namespace, file: Path, up: _Up, *, must_ask: bool) -> int:
    """Call `up`, and follow the edits until Ctrl-C. Raises ClusterError."""
    with closing(Edits()) as edits, closing(_Watch(args, file, up, edits, must_ask)) as watch:
        try:
            watch.run()
        except (KeyboardInterrupt, Interrupted):
            print(
                "\nno longer watching" + ("; the cluster goes on running" if watch.home.is_running() else "")
            )
    return 0


class _Quiet(Progress):
    """Leaves out the steps that every edit has."""

    def reached(self, name: str, seconds: float) -> None:
        if not (name.startswith("built ") or name.endswith(_ROUTINE)):
            super().reached(name, seconds)


class _Watch:
    def __init__(self, args: Namespace, file: Path, up: _Up, edits: Edits, must_ask: bool) -> None:
        self._args, self._file, self._up, self._edits, self._must_ask = args, file, up, edits, must_ask
        self.home, self._watched = Home.resolve(), watched.Watched()
        self._contents: start.Contents | None = None
        self._unbuilt: set[Build] = set()
        self._needs_up, self._has_run, self._logs_pid = True, False, 0

    def run(self) -> None:
        changed: list[Path] = []
        saved_s = time.monotonic()
        threads.await_rest()
        forks.flush()
        self._logs_pid = forks.start(lambda: _show_logs(self.home, self._file))
        while True:
            try:
                self._round(changed, saved_s)
            except Superseded:
                pass
            except Interrupted:
                raise
            except ClusterError as error:
                sys.stdout.flush()
                parser.complain(f"{_named(changed)} changed: {error}" if changed else str(error))
            if not changed:
                print("watching for edits; Ctrl-C ends that, and leaves the cluster running")
            sys.stdout.flush()
            self._has_run |= self.home.is_running()
            changed, saved_s = self._edits.take()
            if self._has_run and not self.home.is_running():
                raise NotRunning("the cluster was stopped, so edits are no longer watched")

    def close(self) -> None:
        if self._logs_pid:
            os.kill(self._logs_pid, signal.SIGKILL)
            os.waitpid(self._logs_pid, 0)

    def _round(self, changed: Sequence[Path], saved_s: float) -> None:
        self._unbuilt.update(self._watched.builds(changed))
        self._needs_up |= self._file.resolve() in changed
        if any(map(self._watched.declares, changed)):
            self._contents = None
            tools.kustomized.cache_clear()
            tools.templated.cache_clear()
        described = self._follow_files()
        if self._needs_up:
            self._up(described, saved_s, self._edits.are_waiting)
            self._needs_up, self._unbuilt = False, set()
        else:
            self._update(described, f"{_named(changed)} changed", saved_s)

    def _follow_files(self) -> Description:
        try:
            described = reader.read(self._file)
            self._watched = watched.of(described, [self.home.root, store.directory()])
        finally:
            self._edits.follow(self._watched)
        return described

    def _update(self, described: Description, cause: str, saved_s: float) -> None:
        progress, client = _Quiet(sys.stdout, saved_s), ClusterClient(*spec_file.existing())
        contents = self._contents = self._contents or start.Contents(described)
        record, vet = project_file.accept(self.home, self._file, described, contents.objects, self._must_ask)
        record()
        began_s, has_builds = time.monotonic(), bool(self._unbuilt)
        rebuilt = self._build(described.builds, progress)
        parts = [f"built in {time.monotonic() - began_s:.1f} s"] if has_builds else []
        start.deploy(
            *(client, described, contents, rebuilt, progress, vet),
            wait_s=self._args.wait,
            delete_data=False,
            is_superseded=self._edits.are_waiting,
        )
        do_answer = answers.do_answer(client, contents.objects, self._args.wait) if self._args.wait else None
        state = "answers again" if do_answer else "ready" if self._args.wait else "applied"
        print(f"{cause}: {', '.join([*parts, state])} after {time.monotonic() - saved_s:.1f} s")
        if do_answer is False:
            application.print_answers(client, contents.objects, 0)

    def _build(self, listed: Sequence[Build], progress: Progress) -> set[str]:
        """Build the images whose files have changed, and the later ones that may be based on those."""
        rebuilt: set[str] = set()
        for each in listed:
            if each in self._unbuilt:
                rebuilt |= wanted.build(self.home, [each], progress)
                self._unbuilt.remove(each)
                if (name := normalise(each.name)) in rebuilt:
                    self._unbuilt.update(it for it in listed if name in builds.mentioned_images(it))
        return rebuilt


def _named(changed: Sequence[Path]) -> str:
    """Name the files that have changed, without those that an editor had only while it saved."""
    first, *others = [each for each in changed if each.exists()] or changed
    more = f" and {counted(len(others), 'other file')}" if others else ""
    return printable(os.path.relpath(first)) + more


def _show_logs(home: Home, file: Path) -> None:
    """Print the new log lines of the pods in the namespaces to which the cluster file has been applied."""
    linux.prctl(linux.PR_SET_PDEATHSIG, signal.SIGKILL)
    signal.signal(signal.SIGINT, signal.SIG_IGN)

    def selection() -> Wanted:
        namespaces: set[str] = set()
        with suppress(ClusterError, OSError):
            known = Inventory(home, file)
            namespaces = {
                *(it.namespace for it in known.objects),
                *(it.split("/")[0] for it in known.releases),
            }
        return Wanted(frozenset(), False, lambda pod: pod.namespace in namespaces, "", False)

    with suppress(BrokenPipeError):
        while True:
            with suppress(NotRunning):  # the first build comes before the cluster
                merge.follow(home, selection)
            time.sleep(merge.NEW_LOGS_POLL_S)
