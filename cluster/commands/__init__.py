"""The commands about a whole cluster: one entry each in `GROUPS`, and one module or folder of the same name.

A command's module has `run(args) -> exit status` and, if it takes any, `arguments(parser)`. It is imported only
when that command is typed. `parser` picks the command and reports errors, `suggestions` guesses what a wrong
word meant, `other_tools` translates those of minikube and k3d, and `hints` spells suggested commands for the
user's shell. `start` is what `up` and `run`
share, with `preflight` for the machine, `application` for what follows the manifests,
and `project_file` for the balsa.yaml that `up` finds.
`selection` and `implied` find the cluster that a user means, and `targets` the processes.

lifecycle       up with watch, down, run, status, ls, doctor/
access          env, kubeconfig, net, dashboard, store/
machines        token, join, cloud
diagnosis       logs, why, export
earlier states  at, history, revert, open, snapshot, save
faults, tests   signals (kill, pause, resume), chaos with chaos_results, bench/, sweep (test-operator), envtest
others          image/, kind, completion
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from argparse import ArgumentParser, Namespace

# The keys of `cluster.components.COMPONENTS`, for help and messages: that import takes longer than `--help` does.
COMPONENT_NAMES = (
    *("store", "apiserver", "node", "hollow-node", "controller-manager", "scheduler"),
    *("cloud-controller-manager", "ingress-controller", "registry", "machine-agent"),
)
# These commands are refused under `balsa at`, where their answers would be mistaken for those of the past.
OF_THE_PRESENT = ("bench", "cloud", "dashboard", "export", "revert", "save", "snapshot", "status", "store")
# These commands of `balsa store` are programs of the package `store`, which parse their own flags.
STORE_PROGRAMS = {
    "status": "show the members and their roles in one table",
    "snapshot": "save, inspect or restore a backup",
    "verify": "check the files of a member",
    "certs": "create certificates for members and clients",
    "serve": "run a member",
}
# These commands need an API, which a cluster of only a store lacks.
_OF_THE_API = ("cloud", "history", "kubeconfig", "net", "restore", "revert", "save", "snapshot", "token")


class Command(NamedTuple):
    """A subcommand of `balsa`. Commands that share a module name their two functions as `module:function` below
    `cluster`.
    """

    name: str
    help: str
    add_arguments: str = ""
    main: str = ""

    def arguments(self, parser: ArgumentParser) -> None:
        if add := self._import_function(self.add_arguments, "arguments"):
            add(parser)

    def run(self, args: Namespace) -> int:
        if self.name in OF_THE_PRESENT:
            from cluster.past import moment

            moment.require_present(self.name)
        if self.name in _OF_THE_API:
            from cluster.state import spec_file  # `balsa at` starts without it

            spec_file.require_api(f"`balsa {self.name}`")
        status: int = self._import_function(self.main, "run")(args)
        return status

    def _import_function(self, named: str, usual: str) -> Any:
        module, _, function = (named or f"commands.{self.name}:{usual}").partition(":")
        return getattr(import_module(f"cluster.{module}"), function, None)


def _signal_command(name: str, text: str) -> Command:
    return Command(name, text, "commands.signals:arguments", f"commands.signals:{name}")


def _snapshot_command(name: str, text: str) -> Command:
    return Command(name, text, f"commands.snapshot:{name}_arguments", f"commands.snapshot:run_{name}")


GROUPS = {
    "Daily use": (
        Command("up", "create a cluster, or start or update an existing one"),
        Command("down", "stop the cluster and keep its data"),
        Command("env", "print environment variables for kubectl and etcdctl"),
        Command("status", "show the cluster's processes"),
        Command("why", "diagnose problems in the cluster or in one object"),
        Command("logs", "print the logs of processes and pods"),
        Command("dashboard", "show the cluster in the browser"),
        Command("store", "use the store's keys, leases, locks and members, as with etcdctl"),
        Command("image", "build, pull, load and remove container images, or replace one with a command"),
        Command("ls", "list all your clusters"),
        # `cluster.cli` runs this one itself.
        Command("kind", "run a kind command, for scripts that expect kind: balsa kind create cluster"),
    ),
    "Connect and inspect": (
        Command(
            "kubeconfig", "print the path of the kubeconfig file, and recreate the file if it is missing"
        ),
        Command("net", "run a command inside the cluster's network"),
        Command("export", "write logs, events and objects to a directory, for example for a bug report"),
        Command("doctor", "check what this machine supports; --fix enables what images need"),
    ),
    "Break and measure": (
        _signal_command("kill", "kill processes (SIGKILL); they restart automatically"),
        _signal_command("pause", "suspend processes (SIGSTOP)"),
        _signal_command("resume", "resume suspended processes (SIGCONT), or restart held-down ones"),
        Command("chaos", "inject faults, and report their effect on clients"),
        Command("bench", "measure throughput and latency of the cluster, or of any Kubernetes or etcd"),
        Command("cloud", "remove, stop or start simulated cloud instances, or inject cloud failures"),
    ),
    "Add machines": (
        Command("token", "print the command that joins another machine to this cluster"),
        Command("join", "join this machine to an existing cluster"),
        Command(
            "leave",
            "remove this machine from the cluster that it joined",
            "commands.join:leave_arguments",
            "commands.join:leave",
        ),
    ),
    "Test": (
        Command("run", "run a command with a fresh cluster, which is deleted afterwards"),
        Command(
            "envtest", "print a directory for KUBEBUILDER_ASSETS, with stand-ins for etcd and kube-apiserver"
        ),
        Command(
            "test-operator",
            "find an operator's bugs, by repeating a scenario with one fault at each of its writes",
            "commands.sweep:arguments",
            "commands.sweep:run",
        ),
    ),
    "History and snapshots": (
        # `cluster.cli` runs this one itself, because argparse would take "-10m" for a flag.
        Command("at", "run a read-only command against a past state: balsa at -10m kubectl get pods"),
        Command("history", "show every change to an object or a namespace"),
        Command("revert", "return an object to a past state: balsa revert deployment/web --to -10m"),
        _snapshot_command("snapshot", "record all API objects, for balsa restore in this cluster"),
        _snapshot_command("restore", "restore all API objects from a snapshot"),
        Command("save", "write the cluster with its volumes and images to a file, for up --from"),
        Command("open", "browse a Balsa snapshot or a Kubernetes etcd backup with kubectl"),
    ),
    "Set up your shell": (Command("completion", "print the script for Tab completion in bash, zsh or fish"),),
}
COMMANDS = tuple(command for group in GROUPS.values() for command in group)
