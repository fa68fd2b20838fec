"""The names of earlier releases that the package `cluster` no longer has."""

from __future__ import annotations

import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Callable, Mapping
from contextlib import redirect_stdout
from dataclasses import asdict, dataclass
from selectors import BaseSelector
from typing import Any, TextIO

from balsa_compat.adapters import Function, has, took, when
from cluster.cluster_spec import ClusterSpec, NetworkMode, numbered
from cluster.components import COMPONENTS
from cluster.home import Home
from cluster.lifecycle.changes import ChangeRequest
from cluster.role import Role
from cluster.settings.kinds import stays_inside
from cluster.state import spec_file

WAITS_IN_VAIN = 2
FIRST_COUNTS = {
    "stores": 3,
    "apiservers": 2,
    "schedulers": 2,
    "controller_managers": 2,
    "nodes": 3,
    "hollow_nodes": 0,
}


@when(has(Mapping, 1))
def up(
    today: Function, home: Home, chosen: dict[str, Any], *, exec_: bool = False, out: TextIO | None = None
) -> Any:
    with redirect_stdout(out or sys.stdout):
        return today(home, ChangeRequest(chosen), exec_=exec_)


def run_inside(today: Function, home: Home, command: list[str]) -> Any:
    return today(home, spec_file.load(home) or ClusterSpec(), command, NetworkMode.NETNS)


supervisor = when(has(BaseSelector, 16))(
    took(
        "self home children sockets facts exec_= housekeeping= plan= objection= is_at_home= owner= numbers= "
        "look_at= leases= stopping= hurried= selector="
    )
)


@dataclass(frozen=True, slots=True)
class _Command:
    name: str
    help: str
    arguments: Callable[[ArgumentParser], None]
    run: Callable[[Namespace], int]


@when(has(Callable, 3))  # type: ignore[arg-type]
def command(today: Function, cls: type, name: str, help: str, arguments: Any, run: Any) -> _Command:
    return _Command(name, help, arguments, run)


# Addresses and certificates


def service_address(cidr: str) -> str:
    return ClusterSpec(service_cidr=cidr).service_address()


def leaves(today: Function, spec: ClusterSpec, service_address: str) -> Any:
    return today(_at(spec, service_address))


def ensure(today: Function, home: Home, spec: ClusterSpec, service_address: str, server: str) -> None:
    today(home, _at(spec, service_address, server))


def _at(spec: ClusterSpec, service_address: str, server: str = "") -> ClusterSpec:
    """Copy the specification, and give the copy these addresses: today's code asks it for them."""
    answers = {"service_address": lambda _: service_address, "server": lambda _: server or spec.server()}
    copy: ClusterSpec = type("ClusterSpec", (ClusterSpec,), answers)(**asdict(spec))
    return copy


# The specification


def _with_counts(format: int = 0, **same: Any) -> dict[str, Any]:
    """Leave out the components that came later: a specification of then has no ports for them."""
    counts = {each.count.setting: 0 for each in COMPONENTS.values()} | FIRST_COUNTS | same.pop("counts", {})
    counts |= {name: same.pop(name) for name in FIRST_COUNTS if name in same}
    return {**same, "counts": counts}


def _is_without_counts(self: ClusterSpec, *args: Any, **kwargs: Any) -> bool:
    return isinstance(args[0], int) if args else "counts" not in kwargs


cluster_spec = when(_is_without_counts)(
    took(
        "self format= token= stores= apiservers= schedulers= controller_managers= nodes= hollow_nodes= network= "
        "service_cidr= cluster_cidr= node_port_range= ports= flags=",
        _with_counts,
    )
)


def _count(setting: str) -> property:
    return property(lambda self: self.counts[setting])


def _names(kind: str, setting: str) -> Callable[[ClusterSpec], list[str]]:
    return lambda self: numbered(kind, self.counts[setting])


stores, apiservers, schedulers, controller_managers, nodes, hollow_nodes = map(_count, FIRST_COUNTS)
format_ = property(lambda self: spec_file.FORMAT)
apiserver_names = _names("apiserver", "apiservers")
scheduler_names = _names("scheduler", "schedulers")
controller_manager_names = _names("controller-manager", "controller_managers")
node_names = _names("node", "nodes")  # a released name; ClusterSpec has its own method again


def hollow_names(self: ClusterSpec) -> list[str]:
    return ["hollow-nodes"] if self.counts["hollow_nodes"] else []


def write(self: ClusterSpec, home: Home) -> None:
    spec_file.write(home, self)


def _setting(own: str = "") -> Function:
    """Make the adapter of a kind of setting. One that said nothing was saved, not shared, and trusted."""
    then = f"self name help default {own} choices= metavar= bare= unavailable= refusal= group="
    return took(then, is_saved=True, is_shared=False, reach=stays_inside)


setting, component_flag = _setting(), _setting("components flag=")
address_range, parsed_setting, processes_setting = map(_setting, ("prefixes", "convert", "count"))


is_joined = property(lambda self: self.role is Role.JOINED_SERVER)


def is_worker(self: Home) -> bool:
    return self.role() is Role.WORKER
