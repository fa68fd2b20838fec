"""What `balsa up` changes on a cluster that is there: what is typed counts, all else stays as it was stored."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from cluster.cluster_spec import Bounds, ClusterSpec, IpFamily
from cluster.components import COMPONENTS
from cluster.errors import ClusterError
from cluster.home import HOME_VARIABLE


@dataclass(frozen=True, slots=True)
class ChangeRequest:
    """What was typed: `chosen` by setting; `reset`: settings and COMPONENT=--FLAG that return to their defaults."""

    chosen: Mapping[str, Any]
    reset: tuple[str, ...] = ()
    delete_volumes: bool = False


def apply(spec: ClusterSpec, wish: ChangeRequest) -> ClusterSpec:
    """Flags replace stored ones of the same name. A port that is reset is missing in the answer, until a free one
    is found. Raises ClusterError."""
    chosen = wish.chosen
    defaults = {each.count.setting: each.count.default for each in COMPONENTS.values()}
    numbers: dict[str, int | Bounds] = {}
    ports = dict(spec.ports)
    flags = {component: list(given) for component, given in spec.flags.items()}
    for name in wish.reset:
        component, _, flag = name.partition("=")
        if flag:
            flags[component] = [each for each in flags.get(component, []) if _name(each) != _name(flag)]
        elif name == "port":
            ports.pop("apiserver", None)
        else:
            numbers[name] = defaults[name]
    numbers |= {name: value for name, value in chosen.items() if name in defaults}
    if "port" in chosen:
        ports["apiserver"] = chosen["port"]
    for component, given in chosen.get("flags", {}).items():
        names = {_name(flag) for flag in given}
        flags[component] = [each for each in flags.get(component, []) if _name(each) not in names] + given
    network = chosen.get("network", spec.network)
    flags = {component: given for component, given in flags.items() if given}
    if network != spec.network:  # its addresses follow from it
        raise ClusterError(
            f"the kind of network of an existing cluster cannot be changed: it is {spec.network}; nothing was "
            f"changed. To create another cluster beside it, set {HOME_VARIABLE} to a new directory"
        )
    ip_family = chosen.get("ip_family", spec.ip_family)
    if (spec.ip_family, ip_family) == (IpFamily.DUAL, IpFamily.IPV4):
        raise ClusterError(
            "a cluster that has IPv4 and IPv6 keeps both: services have addresses of both; nothing was changed"
        )
    return dataclasses.replace(spec.with_numbers(numbers), ports=ports, flags=flags, ip_family=ip_family)


def differences(before: ClusterSpec, after: ClusterSpec) -> Iterator[str]:
    """One line for each, as a person reads it."""
    for name in after.counts:
        if (old := before.bounds(name)) != (new := after.bounds(name)):
            yield f"{name.replace('_', ' ')}: {old} → {new}"
    if before.ip_family != after.ip_family:
        yield f"IP families: {before.ip_family} → {after.ip_family}"
    old_port, port = before.ports["apiserver"], after.ports.get("apiserver", "a free port")
    if old_port != port:
        yield f"port of the apiserver: {old_port} → {port}"
    for component in sorted({*before.flags, *after.flags}):
        old_flags, flags = before.flags.get(component, []), after.flags.get(component, [])
        if old_flags != flags:
            yield f"flags of {component}: {' '.join(old_flags) or 'none'} → {' '.join(flags) or 'none'}"


def _name(flag: str) -> str:
    return flag.partition("=")[0]
