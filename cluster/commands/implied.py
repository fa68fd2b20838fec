"""Finds the cluster that a command means when none is named: that of the project's balsa.yaml, of kubectl's
context, or the named one that was last started in this directory without `--name`.

None of these overrules `--name`, the environment, or a cluster in a nearer directory.
"""

from __future__ import annotations

import os
import sys
from argparse import Namespace
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from cluster.commands import COMMANDS, selection
from cluster.commands.hints import as_typed, home_assignment
from cluster.errors import ClusterError
from cluster.home import HOME_VARIABLE, NAME_VARIABLE, Home
from cluster.state import catalog, project, spec_file

_MAKING = {command.name for command in COMMANDS if command.finds_own_cluster}
_CHANGING = {command.name for command in COMMANDS if command.announces_cluster}


def choose(command: str, *, is_deleting: bool = False) -> None:
    """If the user has named no cluster, select the one that the project's balsa.yaml, kubectl's context or
    the working directory implies, and tell the user which."""
    if command in (*selection.ABOUT_ALL, *_MAKING):
        return
    if _is_named() or _choose_by_project() or is_deleting or _exists(Home.find()):
        return
    if (home := _home_of_current_context()) is not None and (command != "down" or _is_of_kind(home)):
        os.environ[HOME_VARIABLE] = str(home.root)
        _print_to_stderr(f"using kubectl's cluster, {_cluster_label(home)}")
    elif (home := catalog.started_here()) is not None:
        os.environ[NAME_VARIABLE] = home.name
        _print_to_stderr(f"using the cluster that was started in this directory, {home.name}")


@contextmanager
def noting_place() -> Iterator[None]:
    """Link the working directory to a named cluster if the block selects and starts that cluster itself, as
    `up -f` does by the name in its file. Later commands in this directory then find it."""
    was_named = bool(selection.typed_name)
    try:
        yield
    finally:
        if selection.typed_name and not was_named and (home := Home.resolve()).is_running():
            catalog.note_place(home)


def announce(args: Namespace) -> None:
    """Print which cluster a command is about to change, and warn if kubectl's current context points to
    another."""
    if args.command_name == "up" and not (args.file or args.schema):
        _mention_started_here()
    is_elsewhere = any(getattr(args, each, None) for each in ("kubeconfig", "endpoints"))
    is_reading = getattr(args, "action", None) == "ls" or getattr(args, "dry_run", False)
    if (
        args.command_name not in _CHANGING
        or is_elsewhere
        or is_reading
        or not (meant := Home.find()).spec.exists()
    ):
        return
    if (other := _home_of_current_context()) is not None and other.root.resolve() != meant.root.resolve():
        how = f"for that one, begin the command with {home_assignment(other)}"
        changed, current = _cluster_label(meant), _cluster_label(other)
        _print_to_stderr(f"warning: this changes {changed}, but kubectl's context is {current}; {how}")
    elif args.command_name != "down":  # `down` names the cluster itself
        _print_to_stderr(f"cluster: {_cluster_label(meant)}")


def _mention_started_here() -> None:
    """Tell the user if a plain `balsa up` would create a new cluster, although a named one was started in this
    directory before.
    """
    if _is_named() or (home := catalog.started_here()) is None:
        return
    if not (_exists(Home.find()) or project.nearest_file()):
        _print_to_stderr(
            f"this creates a new cluster; to start {home.name} instead: balsa up --name {home.name}"
        )


def _choose_by_project() -> bool:
    if (file := project.nearest_file()) is None:
        return False
    if _exists(nearest := Home.find()) and nearest.root.is_relative_to(file.parent):
        return False
    if (home := project.named_cluster_of(file)) is None:
        return False
    os.environ[NAME_VARIABLE] = home.name
    _print_to_stderr(f"using {os.path.relpath(file)}")
    return True


def _home_of_current_context() -> Home | None:
    if not (homes := catalog.homes()):
        return None
    from cluster.past import server  # these take a while to import
    from control_plane.apiserver.past import readers

    return next((each for each in homes if readers.context(server.own_kubeconfig(), each.admin)), None)


def _is_of_kind(home: Home) -> bool:
    """Tell whether `balsa kind` has made a cluster, whose user knows it only as kubectl's context."""
    with suppress(ClusterError):
        return (spec := spec_file.load(home)) is not None and spec.is_of_kind
    return False


def _is_named() -> bool:
    return bool(os.environ.get(HOME_VARIABLE) or os.environ.get(NAME_VARIABLE))


def _exists(home: Home) -> bool:
    return home.root.exists()


def _cluster_label(home: Home) -> str:
    return home.name or str(home.root)


def _print_to_stderr(text: str) -> None:
    print(as_typed(text), file=sys.stderr)
