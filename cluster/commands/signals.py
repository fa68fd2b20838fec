"""`balsa kill`, `pause` and `resume`."""

from __future__ import annotations

import signal
from argparse import ArgumentParser, Namespace
from collections.abc import Callable

from cluster import control, health, other_servers, stop
from cluster.client import ClusterClient
from cluster.cluster_spec import ClusterSpec
from cluster.commands import targets
from cluster.errors import NO_OWN_STORE, ClusterError
from cluster.home import Home
from cluster.state import spec_file


def arguments(parser: ArgumentParser) -> None:
    parser.add_argument(
        "target",
        help="a process (store-1, or m2/store-1 on another machine), a component (store), supervisor or all",
    )
    parser.add_argument("--leader", action="store_true", help="only the leader of the component")


def _signaller(signal_name: str, past: str) -> Callable[[Namespace], int]:
    def run(args: Namespace) -> int:
        home, spec = spec_file.existing()
        if spec.etcd_servers and args.target.startswith(("store", "etcd")):
            raise ClusterError(NO_OWN_STORE)
        if args.target == control.SUPERVISOR and not args.leader:
            print(f"{past} {args.target} (pid {_signal_supervisor(home, signal_name)})")
            return 0
        rows = health.processes(home)
        if "/" in args.target and spec.role.is_server and not args.leader:
            names = [args.target]
        elif args.leader and signal_name == "SIGCONT":
            names = targets.suspended(rows, args.target)
        else:
            leading = _leader(home, spec, args.target) if args.leader else {}
            names = targets.resolve(rows, args.target, leading, args.leader)
        for name in names:
            machine, _, process = name.rpartition("/")
            request: control.Signal = {"op": "signal", "process": process, "signal": signal_name}
            answer = other_servers.call(ClusterClient(home, spec), machine, request)
            print(f"{past} {name} (pid {answer['pid']})")
        return 0

    return run


def _signal_supervisor(home: Home, signal_name: str) -> int:
    """Return its PID. One that is paused cannot be asked to resume itself. Raises ClusterError."""
    if signal_name == "SIGCONT":
        stop.signal_supervisor(home, signal.SIGCONT)
    return control.call(home, {"op": "signal", "process": control.SUPERVISOR, "signal": signal_name})["pid"]


def _leader(home: Home, spec: ClusterSpec, component: str) -> dict[str, str]:
    """Ask who leads: the store's members know it themselves, and the others hold a Lease. Raises ClusterError."""
    return health.guarded(home, lambda: targets.leaders(home, spec, [component]), api=component != "store")


kill = _signaller("SIGKILL", "killed")
pause = _signaller("SIGSTOP", "paused")
resume = _signaller("SIGCONT", "resumed")
