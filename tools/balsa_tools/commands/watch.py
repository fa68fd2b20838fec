"""`balsa up --watch`: builds and applies again after each edit, and shows the pods' logs meanwhile.

An edit of the cluster file runs the whole of `balsa up` again. Any other edit leaves the cluster's own processes
alone, and prints one line. A newer edit ends the wait for the pods of an earlier one. A failed build is tried
again when its own files or the cluster file change, and the other images go on without it.
"""

import os
import signal
import sys
import time
from argparse import Namespace
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path

from balsa_base.program import threads
from balsa_launcher.client import ClusterClient, PollingClient
from balsa_launcher.cluster_file import reader
from balsa_launcher.cluster_file.description import Build, Description
from balsa_launcher.errors import ClusterError, Interrupted, NotRunning, Superseded
from balsa_launcher.home import Home
from balsa_launcher.lifecycle.contents import tools
from balsa_launcher.lifecycle.progress import Progress
from balsa_launcher.state import spec_file
from balsa_launcher.wording import counted, some
from balsa_node import forks, linux
from balsa_node.images import store
from balsa_node.images.reference import normalise
from balsa_tools.commands import application, parser, project_file
from balsa_tools.commands.contents import Contents, deploy
from balsa_tools.commands.image import wanted
from balsa_tools.commands.start_steps import Watcher
from balsa_tools.deploy import answers, base_images, watched
from balsa_tools.deploy.edits import Edits
from balsa_tools.deploy.inventory import Inventory
from balsa_tools.deploy.unused_images import Verdict
from balsa_tools.log_view import merge
from balsa_tools.log_view.sources import Wanted
from balsa_tools.past.history_text import printable

_ROUTINE = (" applied", " updated", " ready", " unchanged", " for rollbacks")
_REREAD_S = 1.0

# All of `balsa up`. The number is its starting time.
_Up = Callable[[Description, float, Watcher], object]


def follow(args: Namespace, file: Path, up: _Up, *, must_ask: bool) -> int:
    """Call `up`, and follow the edits until Ctrl-C. Raises ClusterError."""
    with closing(Edits()) as edits, closing(_Watch(args, file, up, edits, must_ask)) as watch:
        try:
            watch.run()
        except KeyboardInterrupt, Interrupted:
            print("\nno longer watching" + ("; the cluster keeps running" if watch.home.is_running() else ""))
    return 0


class _Quiet(Progress):
    """Leaves out the steps that every edit has."""

    def reached(self, name: str, seconds: float) -> None:
        if not (name.startswith("built ") or name.endswith(_ROUTINE)):
            super().reached(name, seconds)


class _NothingBuilt(ClusterError):
    """Ends a round in which every build has failed, and has said so."""


class _Builds:
    """Which images are due, and which have failed. `fresh` has those built since the last complete round."""

    def __init__(self, home: Home) -> None:
        self._home = home
        self.due: set[Build] = set()
        self.failed: set[Build] = set()
        self.fresh: set[Build] = set()
        self.has_built = False  # The last run has called a builder with success.

    def run(self, listed: Sequence[Build], changed: Sequence[Path], progress: Progress) -> None:
        """Build the images that are due, and the later ones that are based on those."""
        self.has_built = False
        for at, build in enumerate(listed):
            if build not in self.due:
                continue
            self.due.remove(build)
            had_failed = build in self.failed
            before = wanted.ids(self._home, [build])
            if not self._attempt(build, listed[:at], changed, progress):
                continue
            if had_failed or wanted.ids(self._home, [build]) != before:
                name = normalise(build.name)
                self.due.update(it for it in listed[at + 1 :] if name in base_images.of(it))

    def _attempt(
        self, build: Build, earlier: Sequence[Build], changed: Sequence[Path], progress: Progress
    ) -> bool:
        try:
            for failed in self.failed.intersection(earlier):
                if normalise(failed.name) in base_images.of(build):
                    raise ClusterError(
                        f"{build.name} is not built, since the build of its base {failed.name} has failed"
                    )
            self.has_built |= bool(wanted.build(self._home, [build], progress))
        except Interrupted:
            raise
        except ClusterError as error:
            _complain(changed, error)
            self.failed.add(build)
            self.fresh.discard(build)
            return False
        self.failed.discard(build)
        self.fresh.add(build)
        return True


class _Watch:
    def __init__(self, args: Namespace, file: Path, up: _Up, edits: Edits, must_ask: bool) -> None:
        self._args = args
        self._file = file
        self._up = up
        self._edits = edits
        self._must_ask = must_ask
        self.home = Home.resolve()
        self._watched = watched.Watched()
        self._contents: Contents | None = None
        self._changed: Sequence[Path] = ()  # the files whose edits have caused the current round
        self._described: Description | None = None  # None while the cluster file cannot be read
        self._builds = _Builds(self.home)
        self._needs_apply = False
        self._needs_up = True
        self._has_run = False
        self._logs_pid = 0

    def run(self) -> None:
        changed: list[Path] = []
        saved_s = time.monotonic()
        threads.await_rest()
        forks.flush()
        self._logs_pid = forks.start(lambda: _show_logs(self.home, self._file))
        while True:
            try:
                self._round(changed, saved_s)
            except Superseded, _NothingBuilt:
                pass
            except Interrupted:
                raise
            except ClusterError as error:
                _complain(changed, error)
            if not changed:
                print("watching for edits; Ctrl-C stops watching, and leaves the cluster running")
            sys.stdout.flush()
            self._has_run |= self.home.is_running()
            changed, saved_s = self._next_edit()
            if self._has_run and not self.home.is_running():
                raise NotRunning("the cluster was stopped, so edits are no longer watched")

    def close(self) -> None:
        if self._logs_pid:
            os.kill(self._logs_pid, signal.SIGKILL)
            os.waitpid(self._logs_pid, 0)

    def _next_edit(self) -> tuple[list[Path], float]:
        # A cluster file that cannot be read may name a path that is yet to be made, and is not watched.
        while self._described is None and not self._edits.are_waiting(_REREAD_S):
            with suppress(ClusterError):
                reader.read(self._file)
                return [self._file], time.monotonic()
        return self._edits.take()

    def _round(self, changed: Sequence[Path], saved_s: float) -> None:
        self._builds.due.update(self._watched.builds(changed))
        self._needs_apply |= any(map(self._watched.declares, changed))
        earlier = self._described
        described = self._follow_files()
        self._needs_up |= described != earlier or self._file.resolve() in changed
        if self._needs_up or self._needs_apply:
            self._contents = None
            tools.kustomized.cache_clear()
            tools.templated.cache_clear()
        if self._needs_up:
            self._changed = changed
            self._up(described, saved_s, self)
        else:
            self._update(described, changed, saved_s)
        self._needs_up = self._needs_apply = False
        self._builds.fresh.clear()
        if failed := [build.name for build in described.builds if build in self._builds.failed]:
            Progress(sys.stdout, saved_s).warn(f"not up to date, since the build has failed: {some(failed)}")

    def _follow_files(self) -> Description:
        """Read the cluster file, and watch its files. The files that list others are read again once watched."""
        self._described = None
        while True:
            described = reader.read(self._file)
            found = watched.of(described, [self.home.root, store.directory()])
            if found == self._watched:
                self._described = described
                return described
            self._watched = found
            self._edits.follow(found)

    def is_superseded(self) -> bool:
        return self._edits.are_waiting()

    def build(self, progress: Progress) -> None:
        """Build all images of the cluster file, for a whole `balsa up`."""
        described = self._described
        assert described is not None  # The round has just read the file.
        self._builds.due = set(described.builds)
        self._builds.failed &= self._builds.due
        self._builds.run(described.builds, self._changed, progress)
        if described.builds and self._builds.failed.issuperset(described.builds):
            raise _NothingBuilt

    def _update(self, described: Description, changed: Sequence[Path], saved_s: float) -> None:
        with closing(PollingClient(*spec_file.existing())) as client:
            self._update_with(client, described, changed, saved_s)

    def _update_with(
        self, client: ClusterClient, described: Description, changed: Sequence[Path], saved_s: float
    ) -> None:
        progress = _Quiet(sys.stdout, saved_s)
        contents = self._contents = self._contents or Contents(described)
        consent = project_file.Consent(
            self.home, self._file, described, must_ask=self._must_ask, is_repeated=not self._needs_apply
        )
        consent.confirm(contents.objects)
        consent.record()
        began_s = time.monotonic()
        self._builds.run(described.builds, changed, progress)
        if not (self._builds.fresh or self._needs_apply):
            raise _NothingBuilt
        parts = [f"built in {time.monotonic() - began_s:.1f} s"] if self._builds.has_built else []
        verdicts = deploy(
            *(client, described, contents, progress, consent),
            wait_s=self._args.wait,
            delete_data=False,
            is_superseded=self._edits.are_waiting,
            is_rebuild=not self._needs_apply,
        )
        state = "applied"
        do_answer = None
        if self._args.wait and self._runs_what_was_built(verdicts):
            lacks_image = len(wanted.ids(self.home, list(self._builds.failed))) < len(self._builds.failed)
            do_answer = answers.do_answer(client, contents.objects, 0 if lacks_image else self._args.wait)
            state = "answers again" if do_answer else "applied" if lacks_image else "ready"
        print(
            f"{_named(changed)} changed: {', '.join([*parts, state])} after {time.monotonic() - saved_s:.1f} s"
        )
        if do_answer is False:
            application.print_answers(client, contents.objects, 0)
        sys.stdout.flush()
        wanted.remove_old_builds(self.home)

    def _runs_what_was_built(self, verdicts: Mapping[str, Verdict]) -> bool:
        """Tell whether an answer would come from what this round has built, or else from all that was built."""
        if not (fresh := [verdicts.get(normalise(it.name), Verdict(False)) for it in self._builds.fresh]):
            return not (self._builds.failed or any(verdict.warning for verdict in verdicts.values()))
        return any(verdict.runs for verdict in fresh) and not any(verdict.warning for verdict in fresh)


def _complain(changed: Sequence[Path], error: ClusterError) -> None:
    sys.stdout.flush()
    parser.complain(f"{_named(changed)} changed: {error}" if changed else str(error))


def _named(changed: Sequence[Path]) -> str:
    """Name the files that have changed, without those that an editor had only while it saved."""
    first, *others = [path for path in changed if path.exists()] or changed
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
