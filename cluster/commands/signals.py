"""`balsa kill`, `pause` and `resume`."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Callable

from cluster import control
from cluster.commands import targets
from cluster.state import spec_file


def arguments(parser: ArgumentParser) -> None:
    parser.add_argument("target", help="a process (store-1), a component (store) or all")
    parser.add_argument("--leader", action="store_true", help="only the leader of the component")


def _signaller(signal_name: str, past: str) -> Callable[[Namespace], int]:
    def run(args: Namespace) -> int:
        home, spec = spec_file.existing()
        rows = control.call(home, {"op": "status"})["processes"]
        if args.leader and signal_name == "SIGCONT":
            names = targets.suspended(rows, args.target)
        else:
            leading = targets.leaders(home, spec) if args.leader else {}
            names = targets.resolve(rows, args.target, leading, args.leader)
        for name in names:
            answer = control.call(home, {"op": "signal", "process": name, "signal": signal_name})
            print(f"{past} {name} (pid {answer['pid']})")
        return 0

    return run


kill = _signaller("SIGKILL", "killed")
pause = _signaller("SIGSTOP", "paused")
resume = _signaller("SIGCONT", "resumed")
