"""Writes and reads what a cluster is made of, at its first start, so that a cluster that is stopped and started
again is the same cluster at the same addresses.

The format of cluster.json is that of the whole state directory: a version of Balsa that is older than the data
names the number and touches nothing.

    1  the first one
    2  members of the store have an identity, which is also in its log
    3  objects lie in the store where kube-apiserver keeps them; the first apiserver that starts moves them

cluster.json has the settings of its first release, which calls others damaged. So what belongs to components that
came later is in components.json, and a cluster that is older than a component starts with the default number of it.
"""

from __future__ import annotations

import dataclasses
import re
import secrets
import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

import msgspec
import orjson

from certs.files import write_atomic
from cluster.cluster_spec import ClusterSpec, IpFamily
from cluster.components import COMPONENTS
from cluster.errors import NotRunning, StateDamaged, StateNewer
from cluster.home import Home
from cluster.state import ports

T = TypeVar("T")

FORMAT = 3
READABLE = (1, 2, 3)  # a start writes the newest
COMPONENTS_FORMAT = 1
# What cluster.json is about.
COUNTS = ("stores", "apiservers", "schedulers", "controller_managers", "nodes", "hollow_nodes")
FIRST_COMPONENTS = ("store", "apiserver", "scheduler", "controller-manager", "node", "hollow-node")
_FIRST_PORT = re.compile(
    r"apiserver|store-\d+/(client|peer)|(scheduler|controller-manager|node)-\d+|hollow-nodes"
)


def write(home: Home, spec: ClusterSpec) -> None:
    first, later = _documents(spec)
    if any(later[part] for part in ("counts", "ports", "flags", "joining", "at_most", "ip_family")):
        _write(home.components, later)
    else:
        home.components.unlink(missing_ok=True)
    _write(home.spec, first)


def keep_copy(home: Home, spec: ClusterSpec) -> None:
    """For when the file is damaged: with this one the cluster has started."""
    _write(home.good_spec, _documents(spec)[0])


def _documents(spec: ClusterSpec) -> tuple[dict[str, Any], dict[str, Any]]:
    """Of cluster.json and components.json."""
    first: dict[str, Any] = {"format": FORMAT, "token": spec.token}
    first |= {name: spec.counts[name] for name in COUNTS}
    for name in ("network", "service_cidr", "cluster_cidr", "node_port_range"):
        first[name] = getattr(spec, name)
    later: dict[str, Any] = {"format": COMPONENTS_FORMAT, "joining": spec.joining, "at_most": spec.at_most}
    later["counts"] = {name: count for name, count in spec.counts.items() if name not in COUNTS}
    later["ip_family"] = spec.ip_family if spec.ip_family != IpFamily.IPV4 else ""
    first["ports"], later["ports"] = _divide(spec.ports, lambda name: bool(_FIRST_PORT.fullmatch(name)))
    first["flags"], later["flags"] = _divide(spec.flags, lambda name: name in FIRST_COMPONENTS)
    return first, later


def _divide(values: dict[str, T], is_first: Callable[[str], bool]) -> tuple[dict[str, T], dict[str, T]]:
    first = {name: value for name, value in values.items() if is_first(name)}
    return first, {name: value for name, value in values.items() if name not in first}


def _write(path: Path, document: dict[str, Any]) -> None:
    """Unless it is there already."""
    data = orjson.dumps(document, option=orjson.OPT_INDENT_2)
    if not path.exists() or path.read_bytes() != data:
        write_atomic(path, data)


@dataclasses.dataclass(frozen=True, slots=True)
class _Later:
    """components.json."""

    format: int
    counts: dict[str, int]
    ports: dict[str, int]
    flags: dict[str, list[str]]
    joining: list[str] = dataclasses.field(default_factory=list)
    at_most: dict[str, int] = dataclasses.field(default_factory=dict)
    ip_family: str = ""


def create(**chosen: Any) -> ClusterSpec:
    """A new cluster, on ports that are free now. `chosen` overrides defaults; port=N is the apiserver's."""
    port = chosen.pop("port", 0)
    counts = {name: chosen.pop(name) for name in _settings() if name in chosen}
    spec = ClusterSpec(token=secrets.token_hex(8), ports={"apiserver": port} if port else {}, **chosen)
    return completed(spec.with_numbers(counts))


def _settings() -> dict[str, int]:
    """The counts that can be chosen, with their defaults."""
    return {each.count.setting: each.count.default for each in COMPONENTS.values()}


def load(home: Home) -> ClusterSpec | None:
    """None when there is no cluster yet. A process that has no port so far gets one, which is the cluster's own
    once it is written. Raises StateDamaged, StateNewer."""
    data = _read(home.spec)
    if data is None:
        return None
    try:
        document = orjson.loads(data)
        _refuse_newer(home, document)
        counts = {name: document.pop(name) for name in COUNTS if name in document}
        spec = msgspec.convert({**document, "counts": counts}, ClusterSpec)
        spec.server()
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise StateDamaged(f"{home.spec} is damaged ({_reason(error)}); {_way_back(home)}") from error
    return completed(_with_later_components(home, spec))


def _with_later_components(home: Home, spec: ClusterSpec) -> ClusterSpec:
    data = _read(home.components)
    if data is None:
        return spec
    try:
        later = msgspec.json.decode(data, type=_Later)
    except msgspec.MsgspecError as error:
        raise StateDamaged(
            f"{home.components} is damaged ({error}); restore or delete this file. Without it, the "
            "components that it describes start with their defaults; the cluster's data are not "
            "affected"
        ) from error
    if later.format > COMPONENTS_FORMAT:
        raise _newer(home.components, later.format, COMPONENTS_FORMAT)
    return dataclasses.replace(
        spec,
        counts={**later.counts, **spec.counts},
        ports={**later.ports, **spec.ports},
        flags={**later.flags, **spec.flags},
        joining=later.joining,
        at_most=later.at_most,
        ip_family=later.ip_family or spec.ip_family,
    )


def _read(path: Path) -> bytes | None:
    try:
        return path.read_bytes()
    except (FileNotFoundError, NotADirectoryError):
        return None
    except OSError as error:
        raise StateDamaged(f"cannot read {path}: {error.strerror}") from error


def existing() -> tuple[Home, ClusterSpec]:
    """The cluster that a command is about. Raises NotRunning, StateDamaged, StateNewer."""
    home = Home.find()
    spec = load(home)
    if spec is None:
        raise NotRunning(f"there is no cluster in {home.root}; `balsa up` starts one")
    return home, spec


def lost(home: Home) -> StateDamaged:
    """What is said where everything is but the specification."""
    return StateDamaged(
        f"{home.spec} is missing, but {home.root} contains the data of a cluster; {_way_back(home)}"
    )


def _refuse_newer(home: Home, document: dict[str, Any]) -> None:
    written = document.get("format")
    if isinstance(written, int) and written > FORMAT:
        raise _newer(home.spec, written, FORMAT)
    known = {"format", *COUNTS, *(each.name for each in dataclasses.fields(ClusterSpec))} - {
        "counts",
        "joining",
        "at_most",
        "ip_family",
    }
    unknown = sorted(document.keys() - known)
    if unknown and written in READABLE:
        raise StateNewer(
            f"{home.spec} has settings that this version of Balsa does not know "
            f"({', '.join(unknown)}); "
            "use the newer version that wrote it"
        )
    if written not in READABLE:
        raise ValueError(f"format {written!r} instead of {FORMAT}")


def _newer(path: Path, written: int, known: int) -> StateNewer:
    return StateNewer(
        f"{path} was written by a newer version of Balsa (format {written}; this version reads "
        f"{known}); use that version for this cluster"
    )


def _reason(error: Exception) -> str:
    return f"{error} is missing" if isinstance(error, KeyError) else str(error)


def _way_back(home: Home) -> str:
    """The data are whole: only what the cluster is made of has to come back."""
    if home.good_spec.exists():
        good, spec = shlex.quote(str(home.good_spec)), shlex.quote(str(home.spec))
        return f"to restore it from the copy of the last start: cp {good} {spec}"
    return f"restore this file; the cluster's data in {home.stores} are not affected"


def completed(spec: ClusterSpec) -> ClusterSpec:
    """With a count of every component, and a port for every door of every process."""
    spec = dataclasses.replace(spec, counts={**_settings(), **spec.counts})
    wanted = {"apiserver": None} | {
        door: None
        for component in COMPONENTS.values()
        for process in component.processes(spec)
        for door in component.ports(process)
    }
    missing = [name for name in wanted if name not in spec.ports]
    free = ports.free_ports(len(missing), besides=spec.ports.values())
    return dataclasses.replace(spec, ports={**spec.ports, **dict(zip(missing, free, strict=True))})
