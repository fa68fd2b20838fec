"""The clusters of `balsa bench --vary`: which settings they have, and how each is started and removed.

A cluster lives beside the user's own ones, so that it syncs to the same disk; a temporary directory is often in
memory. Its supervisor deletes it if this process is killed.
"""

from __future__ import annotations

import itertools
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from difflib import get_close_matches
from pathlib import Path

from cluster import settings, source
from cluster.bench.plan import BadUsage
from cluster.errors import ClusterError
from cluster.home import HOME_VARIABLE, NAME_VARIABLE, Home, clusters_directory

MAX_VARIANTS = 64
_BALSA = "import sys; sys.path[0] = sys.argv.pop(1); from cluster.cli import main; sys.exit(main())"

Variant = Mapping[str, str]  # the values of settings, by their flags without the dashes


def parse(words: Sequence[str]) -> list[Variant]:
    """Return each combination of the values in words such as `stores=1,3,5`. Raises BadUsage."""
    chosen: dict[str, list[str]] = {}
    for word in words:
        name, _, values = word.removeprefix("--").partition("=")
        if name in chosen:
            raise BadUsage(f"--vary names {name} twice; give all its values at once")
        chosen[name] = list(dict.fromkeys(each.strip() for each in values.split(",")))
        _check(name, chosen[name])
    combinations = list(itertools.islice(itertools.product(*chosen.values()), MAX_VARIANTS + 1))
    if len(combinations) > MAX_VARIANTS:
        raise BadUsage(f"--vary gives more than {MAX_VARIANTS} kinds of clusters")
    return [dict(zip(chosen, each, strict=True)) for each in combinations]


def _check(name: str, values: Sequence[str]) -> None:
    known = {each.name: each for each in settings.by_key().values()}
    if (setting := known.get(name)) is None:
        close = "".join(f" Did you mean {each}?" for each in get_close_matches(name, known, 1))
        raise BadUsage(f"--vary takes a setting of `balsa up`, and {name!r} is none.{close}")
    if not all(values):
        raise BadUsage(f"--vary {name} needs values, as in stores=1,3,5")
    for text in values:
        try:
            value = setting.parse(text)
        except ValueError as error:
            raise BadUsage(f"--vary {name}: {error}") from error
        if why := setting.unavailable(value):
            raise BadUsage(f"--vary {name}={text}: {why}")
        if risks := setting.risks(value):
            raise BadUsage(f"--vary {name}={text} {risks[0]}, which a temporary cluster must not")


def in_turns(variants: Sequence[Variant], rounds: int) -> list[Variant]:
    """Order the measurements so that each round begins with another cluster, which evens out a drift."""
    count = len(variants)
    return [variants[(number + at) % count] for number in range(rounds) for at in range(count)]


@contextmanager
def running(variant: Variant, is_store_only: bool) -> Iterator[Home]:
    """Start a new cluster with these settings, and delete it when the block ends. Raises ClusterError."""
    try:
        (beside := clusters_directory().parent).mkdir(mode=0o700, parents=True, exist_ok=True)
        home = Home(Path(tempfile.mkdtemp(prefix="bench-", dir=beside)))
    except OSError as error:
        raise ClusterError(f"cannot make a directory for a temporary cluster: {error}") from error
    flags = [
        *(f"--{name}={value}" for name, value in variant.items()),
        *(["--store-only"] if is_store_only else []),
    ]
    try:
        if why := _balsa(home, "up", f"--delete-after={os.getpid()}", *flags):
            raise ClusterError(f"the cluster with {' '.join(flags)} does not start: {why}")
        yield home
    finally:
        if not _balsa(home, "down", "--delete", "--now") or not home.is_running():
            shutil.rmtree(home.root, ignore_errors=True)


def _balsa(home: Home, *words: str) -> str:
    """Run a command on a temporary cluster to its end, whatever is typed meanwhile, and return its last line if it
    fails. It runs outside the project, whose cluster file it would apply."""
    environment = {name: value for name, value in os.environ.items() if name != NAME_VARIABLE}
    with tempfile.TemporaryFile("w+") as output:
        process = subprocess.Popen(
            [sys.executable, "-c", _BALSA, str(source.ROOT), *words],
            env=environment | {HOME_VARIABLE: str(home.root)},
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
        status = process.wait()
        output.seek(0)
        last = output.read().strip().rpartition("\n")[2].removeprefix("balsa: ")
    return (last or f"exit status {status}") if status else ""
