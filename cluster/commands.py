"""The commands about a whole cluster, one entry each in `COMMANDS`."""

from __future__ import annotations

import shlex
from argparse import REMAINDER, ArgumentParser, Namespace
from collections.abc import Callable
from dataclasses import dataclass

from cluster import (
    cloud_command,
    control,
    environment,
    export_command,
    images,
    kubeconfig_command,
    network,
    run_command,
    status,
    targets,
    up_command,
)
from cluster import spec as specs
from cluster.chaos import flags as chaos_flags
from cluster.dashboard import flags as dashboard_flags
from cluster.errors import ClusterError
from cluster.home import Home
from cluster.log_view import flags as log_flags
from cluster.past import history_flags, open_command
from cluster.states import flags as states


@dataclass(frozen=True, slots=True)
class Command:
    name: str
    help: str
    arguments: Callable[[ArgumentParser], None]
    run: Callable[[Namespace], int]


def _none(_: ArgumentParser) -> None:
    """No arguments."""


# kill, pause, resume


def _target_arguments(parser: ArgumentParser) -> None:
    parser.add_argument("target", help="a process (store-1), a component (store) or all")
    parser.add_argument("--leader", action="store_true", help="only the leader of the component")


def _signaller(signal_name: str, past: str) -> Callable[[Namespace], int]:
    def run(args: Namespace) -> int:
        home, spec = specs.existing()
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


# why, env, net, doctor


def _why_arguments(parser: ArgumentParser) -> None:
    parser.add_argument(
        "target",
        nargs="+",
        metavar="KIND/NAME",
        help="the object to explain, such as pod/web-1 or deployment/web",
    )
    parser.add_argument("-n", "--namespace", default="default", help="namespace of the object")
    parser.add_argument("-o", "--output", choices=["text", "json"], default="text", help="form of the output")


def _why(args: Namespace) -> int:
    from cluster.why import command  # with the API's client, which the other commands do without

    return command.run(args)


def _chaos(args: Namespace) -> int:
    from cluster.chaos import command  # with plans and reports, which the other commands do without

    return command.run(args)


def _dashboard(args: Namespace) -> int:
    from cluster.dashboard import command  # with a server, which the other commands do without

    return command.run(args)


def _history(args: Namespace) -> int:
    from cluster.past import history_command  # with the API's resources, which the other commands do without

    return history_command.run(args)


def _at(_: Namespace) -> int:
    """Not reached with arguments: `cluster.cli` is faster."""
    from cluster.past import at_command

    return at_command.main([])


def _env(_: Namespace) -> int:
    for name, value in environment.variables(*specs.existing()).items():
        print(f"export {name}={shlex.quote(value)}")
    return 0


def _net_arguments(parser: ArgumentParser) -> None:
    parser.add_argument("command", nargs=REMAINDER, metavar="COMMAND", help="the command to run")


def _net(args: Namespace) -> int:
    words = args.command[1:] if args.command[:1] == ["--"] else args.command
    if not words:
        raise ClusterError("no command is given; example: balsa net curl http://web.default/")
    home, spec = specs.existing()
    network.run_inside(home, spec, words, control.call(home, {"op": "status"})["network"])


def _doctor(_: Namespace) -> int:
    from cluster import doctor

    for finding in doctor.examine(Home.find()):
        print(*finding.lines(), sep="\n")
    return 0


COMMANDS = (
    Command(
        "up",
        "start the cluster, with the data that it has",
        up_command.up_arguments,
        up_command.run_up,
    ),
    Command(
        "run",
        "run a command with a fresh cluster, which is deleted afterwards",
        run_command.arguments,
        run_command.run,
    ),
    Command("down", "stop the cluster and keep its data", up_command.down_arguments, up_command.run_down),
    Command("status", "show the cluster's processes", status.arguments, status.run),
    Command(
        "kill",
        "kill a process (SIGKILL); it is started again automatically",
        _target_arguments,
        _signaller("SIGKILL", "killed"),
    ),
    Command("pause", "suspend a process (SIGSTOP)", _target_arguments, _signaller("SIGSTOP", "paused")),
    Command(
        "resume", "resume a suspended process (SIGCONT)", _target_arguments, _signaller("SIGCONT", "resumed")
    ),
    Command(
        "chaos", "break the cluster on purpose, and report what its users felt", chaos_flags.arguments, _chaos
    ),
    Command("why", "explain what an object waits for, or why it fails", _why_arguments, _why),
    Command("dashboard", "show the cluster in the browser", dashboard_flags.arguments, _dashboard),
    Command(
        "at", "run a command that reads the cluster as it was: balsa at -10m kubectl get pods", _none, _at
    ),
    Command("history", "show every change of an object", history_flags.arguments, _history),
    Command(
        "open",
        "read a snapshot of any Kubernetes cluster's etcd with kubectl, without starting or changing anything",
        open_command.arguments,
        open_command.run,
    ),
    Command(
        "snapshot",
        "note the state of all objects, for balsa restore",
        states.snapshot_arguments,
        states.snapshot,
    ),
    Command(
        "restore",
        "bring all objects back to the state of a snapshot",
        states.restore_arguments,
        states.restore,
    ),
    Command("logs", "print the logs of processes and pods", log_flags.arguments, log_flags.run),
    Command(
        "export",
        "write logs, events and objects to a directory, as for a bug report",
        export_command.arguments,
        export_command.run,
    ),
    Command("env", "print environment variables for kubectl and etcdctl", _none, _env),
    Command(
        "kubeconfig",
        "print the path of the kubeconfig file; create the file again if it is missing",
        kubeconfig_command.arguments,
        kubeconfig_command.run,
    ),
    Command(
        "image",
        "pull, load and remove container images, or choose a command instead",
        images.arguments,
        images.run,
    ),
    Command(
        "cloud",
        "remove, stop and start the machines of nodes, as a cloud does, and make the cloud fail",
        cloud_command.arguments,
        cloud_command.run,
    ),
    Command("net", "run a command inside the cluster's network", _net_arguments, _net),
    Command("doctor", "check what this machine supports", _none, _doctor),
)
