"""A cluster for tests: started with `balsa up`, deleted at the end.

It has a state directory and ports of its own, and so nothing to do with any other cluster of the user. It belongs
to this process: when that has ended, be it by SIGKILL, the cluster is deleted. In its `with` block,
KUBECONFIG and BALSA_HOME name it.
"""

from __future__ import annotations

import json
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from types import TracebackType
from typing import Any

from balsa_cluster import ambient
from balsa_cluster.balsa import Balsa
from balsa_cluster.errors import BalsaError, CommandFailed
from balsa_cluster.objects import TIMEOUT_S, Namespace
from balsa_cluster.states import States

LONGEST_HOME = 80  # the path of a socket in it has to fit into 107 bytes
SMALL = {"stores": 1, "apiservers": 1, "schedulers": 1, "controller_managers": 1, "nodes": 1}


class Cluster(Namespace):
    """Its own methods are about the namespace `default`; `namespace(name)` has the same ones for another."""

    def __init__(
        self,
        *flags: str,
        home: str | os.PathLike[str] | None = None,
        small: bool = False,
        api_version: str = "",
        restores: bool = False,
        **settings: Any,
    ) -> None:
        """`settings` are those of `balsa up`, such as `nodes=1`, and so are `flags`, such as
        "--flag=apiserver=--event-ttl=2h". `small`: one process of each kind. `home`: the state directory, which
        must be new; without it, a temporary one. `api_version`: an older release of Kubernetes to pass for, such
        as "1.33". `restores`: get ready for `snapshot` while the cluster starts."""
        chosen = {**(SMALL if small else {}), **settings}
        self._flags = [*(f"--{name.replace('_', '-')}={value}" for name, value in chosen.items()), *flags]
        if api_version:
            self._flags.append(f"--flag=apiserver=--emulated-version={api_version}")
        self._own_home = home is None or len(os.fsencode(home)) > LONGEST_HOME
        place = tempfile.mkdtemp(prefix="balsa-") if self._own_home else home
        super().__init__("default", Balsa(Path(place or "").absolute()))
        self._states = States(self._balsa)
        self._restores = restores
        self._paused: set[tuple[str, ...]] = set()
        self._ambient = ExitStack()

    # ---- life

    def start(self, owner: int = 0) -> None:
        """Return when it is ready. It is deleted when the process `owner` ends, usually this one. Raises
        CommandFailed."""
        if self._restores:
            self._states.prepare()
        self._balsa("up", f"--delete-after={owner or os.getpid()}", *self._flags)

    def stop(self) -> None:
        """Delete it with all its data."""
        self.close()
        try:
            self._balsa.run("down", "--delete", "--now")
        finally:
            if self._own_home:
                shutil.rmtree(self._balsa.home, ignore_errors=True)

    def close(self) -> None:
        """Let go of it; it goes on."""
        self._api.close()
        self._states.close()

    def __enter__(self) -> Cluster:
        try:
            self.start()
        except BaseException:
            self.stop()
            raise
        self._ambient.enter_context(ambient.pointing_to(self.environment))
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        with self._ambient:
            self.stop()

    # ---- use

    @property
    def environment(self) -> dict[str, str]:
        """Variables by which other programs find it: KUBECONFIG and BALSA_HOME."""
        return {"KUBECONFIG": str(self.kubeconfig), "BALSA_HOME": str(self._balsa.home)}

    def namespace(self, name: str, timeout_s: float = TIMEOUT_S) -> Namespace:
        """Return the namespace of this name, created if necessary and ready for pods."""
        # Applied to one that exists, this would take away the labels that the test has applied.
        if all(each["metadata"]["name"] != name for each in self.list("namespaces")):
            self.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
        made = Namespace(name, self._balsa, self._kinds)
        made.wait("serviceaccount/default", "created", timeout_s)
        return made

    def balsa(self, *words: str) -> str:
        """What this `balsa` command prints, such as `balsa("status")`. Raises CommandFailed."""
        return self._balsa(*words)

    def load_image(self, archive: str | os.PathLike[str]) -> None:
        """Load an archive of `docker save`, for all clusters of this user. Raises CommandFailed."""
        self._balsa("image", "load", os.fspath(archive))

    # ---- states

    def snapshot(self, name: str = "latest") -> None:
        """Note the state of all objects."""
        self._states.ask("snapshot", name)

    def restore(self, name: str = "latest", pods_within_s: float = TIMEOUT_S) -> None:
        """Bring all objects back to that state, and return when the cluster's loops know it, and pods that had to
        start again are ready. What was paused goes on.

        Objects get their previous content and uid. What was made since is deleted, and its pods end at once. Nodes,
        Leases, Events and the contents of volumes stay as they are. Raises BalsaError.
        """
        self.resume()
        self._states.ask("restore", name, f"{pods_within_s:g}")

    # ---- faults

    def kill(self, target: str, *, leader: bool = False) -> None:
        """Kill a process (`node-2`), a component (`store`) or `all`; with `leader`, only the one that leads. What
        was killed starts again. Raises CommandFailed."""
        self._balsa("kill", target, *(["--leader"] if leader else []))

    def pause(self, target: str, *, leader: bool = False) -> None:
        """Freeze it until `resume`. Raises CommandFailed."""
        words = (target, *(["--leader"] if leader else []))
        self._paused.add(words)
        self._balsa("pause", *words)

    def resume(self) -> None:
        """Let everything go on that was paused here."""
        while self._paused:
            with suppress(CommandFailed):  # it was killed meanwhile
                self._balsa("resume", *self._paused.pop())

    @contextmanager
    def paused(self, target: str, *, leader: bool = False) -> Iterator[None]:
        self.pause(target, leader=leader)
        try:
            yield
        finally:
            self.resume()

    @contextmanager
    def fault(self, kind: str, target: str, **options: object) -> Iterator[list[str]]:
        """Any fault of `balsa chaos` for as long as the block runs, such as `fault("slow-network", "node-2",
        delay="200ms")`. It gives the names of what was struck. Raises CommandFailed."""
        lasting = {} if kind == "pod-kill" else {"for": "24h"}
        words = [
            f"{name}={str(value).lower() if isinstance(value, bool) else value}"
            for name, value in {**lasting, **options}.items()
        ]
        injected = json.loads(
            self._balsa("chaos", "inject", f"--holder={os.getpid()}", "--output=json", kind, target, *words)
        )
        try:
            yield injected["struck"]
        finally:
            if injected["id"]:
                self._balsa("chaos", "heal", str(injected["id"]))

    def export(self, directory: str | os.PathLike[str]) -> None:
        """Write logs, events, objects and the journal there, for somebody who was not there."""
        with suppress(BalsaError):  # what could be written helps too
            self._balsa("export", os.fspath(directory))
