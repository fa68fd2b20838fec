"""Which logs there are, in the state directory, and which of them are asked for.

logs/<process>.log
nodes/<node>/logs/pods/<namespace>_<pod>_<uid>/<container>/<attempt>.log
nodes/<node>/logs/ended/…                        what `node.agent.ended_logs` keeps
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import orjson

from cluster.home import Home
from cluster.log_view import lines
from cluster.log_view.lines import Log
from node.agent import ended_logs

PODS = "logs/pods"
ENDED = f"logs/{ended_logs.DIRECTORY}"


@dataclass(frozen=True, slots=True)
class Pod:
    """One that has a log. `labels` are those with which it started, or ended."""

    namespace: str
    name: str
    uid: str
    directory: Path
    labels: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class Wanted:
    """`names`: of components, processes and pods; `takes`: whether a pod is asked for otherwise."""

    names: frozenset[str]
    processes: bool
    takes: Callable[[Pod], bool]
    container: str = ""
    with_namespace: bool = False


def find(home: Home, wanted: Wanted) -> Iterator[Log]:
    for path in sorted(home.logs.glob("*.log")):
        if wanted.names & {path.stem, component_of(path.stem)} or wanted.processes:
            former = [each for each in (path.with_suffix(".log.1"),) if each.exists()]
            yield Log(path.stem, path, former, lines.of_process)
    for pod in pods(home):
        if wanted.takes(pod):
            yield from _of_pod(pod, wanted)


def component_of(process: str) -> str:
    return process.rstrip("0123456789").removesuffix("-")


def pods(home: Home) -> Iterator[Pod]:
    for directory in sorted(home.nodes.glob(f"*/{PODS}/*_*_*")):
        namespace, name, uid = directory.name.split("_", 2)
        yield Pod(namespace, name, uid, directory, _labels(directory))
    for directory in sorted(home.nodes.glob(f"*/{ENDED}/*_*_*")):
        namespace, name, rest = directory.name.split("_", 2)
        yield Pod(namespace, name, rest.partition(".")[0], directory, _labels(directory))


def _labels(directory: Path) -> Mapping[str, str]:
    try:
        labels: dict[str, str] = orjson.loads((directory / ended_logs.ABOUT).read_bytes())["labels"]
    except (OSError, ValueError, KeyError):  # it is just being written, or removed
        return {}
    return labels


def _of_pod(pod: Pod, wanted: Wanted) -> Iterator[Log]:
    for path in sorted(pod.directory.glob("*/*.log")):
        container = path.stem if path.parent.name == ended_logs.EARLIER else path.parent.name
        if wanted.container in ("", container):
            source = f"{pod.name}/{container}"
            former = sorted(path.parent.glob(f"{path.name}.*"))
            yield Log(
                f"{pod.namespace}/{source}" if wanted.with_namespace else source,
                path,
                former,
                lines.of_container,
            )


def is_live(path: Path) -> bool:
    """Whether lines may be added. What was put away has been shown where it was."""
    return not (path.match(f"{ENDED}/*/*/*") or path.parent.name == ended_logs.EARLIER)
