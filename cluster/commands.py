"""The commands about a whole cluster, one entry each in `COMMANDS`.

An entry names its functions as `module:function` below `cluster`, so that a command imports only its own code.
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from pkgutil import resolve_name
from typing import NamedTuple


class Command(NamedTuple):
    name: str
    help: str
    add_arguments: str  # empty: it takes none
    main: str  # empty: `cluster.cli` runs it, because argparse would misread its arguments

    def arguments(self, parser: ArgumentParser) -> None:
        if self.add_arguments:
            resolve_name(f"cluster.{self.add_arguments}")(parser)

    def run(self, args: Namespace) -> int:
        status: int = resolve_name(f"cluster.{self.main}")(args)
        return status


COMMANDS = (
    Command(
        "up",
        "start the cluster, with the data that it has",
        "up_command:up_arguments",
        "up_command:run_up",
    ),
    Command(
        "run",
        "run a command with a fresh cluster, which is deleted afterwards",
        "run_command:arguments",
        "run_command:run",
    ),
    Command("down", "stop the cluster and keep its data", "up_command:down_arguments", "up_command:run_down"),
    Command("status", "show the cluster's processes", "status:arguments", "status:run"),
    Command(
        "kill",
        "kill a process (SIGKILL); it is started again automatically",
        "signal_commands:arguments",
        "signal_commands:kill",
    ),
    Command("pause", "suspend a process (SIGSTOP)", "signal_commands:arguments", "signal_commands:pause"),
    Command(
        "resume",
        "resume a suspended process (SIGCONT)",
        "signal_commands:arguments",
        "signal_commands:resume",
    ),
    Command(
        "chaos",
        "break the cluster on purpose, and report what its users felt",
        "chaos.flags:arguments",
        "chaos.command:run",
    ),
    Command(
        "why", "explain what an object waits for, or why it fails", "why.flags:arguments", "why.command:run"
    ),
    Command(
        "dashboard", "show the cluster in the browser", "dashboard.flags:arguments", "dashboard.command:run"
    ),
    Command("at", "run a command that reads the cluster as it was: balsa at -10m kubectl get pods", "", ""),
    Command(
        "history",
        "show every change of an object",
        "past.history_flags:arguments",
        "past.history_command:run",
    ),
    Command(
        "open",
        "read a snapshot of any Kubernetes cluster's etcd with kubectl, without starting or changing anything",
        "past.open_command:arguments",
        "past.open_command:run",
    ),
    Command(
        "snapshot",
        "note the state of all objects, for balsa restore",
        "states.flags:snapshot_arguments",
        "states.flags:snapshot",
    ),
    Command(
        "restore",
        "bring all objects back to the state of a snapshot",
        "states.flags:restore_arguments",
        "states.flags:restore",
    ),
    Command("logs", "print the logs of processes and pods", "log_view.flags:arguments", "log_view.flags:run"),
    Command(
        "export",
        "write logs, events and objects to a directory, as for a bug report",
        "export_command:arguments",
        "export_command:run",
    ),
    Command("env", "print environment variables for kubectl and etcdctl", "", "environment:run"),
    Command(
        "kubeconfig",
        "print the path of the kubeconfig file; create the file again if it is missing",
        "kubeconfig_command:arguments",
        "kubeconfig_command:run",
    ),
    Command(
        "image",
        "pull, load and remove container images, or choose a command instead",
        "images:arguments",
        "images:run",
    ),
    Command(
        "cloud",
        "remove, stop and start the machines of nodes, as a cloud does, and make the cloud fail",
        "cloud_command:arguments",
        "cloud_command:run",
    ),
    Command("net", "run a command inside the cluster's network", "net_command:arguments", "net_command:run"),
    Command("doctor", "check what this machine supports", "", "doctor:run"),
)
