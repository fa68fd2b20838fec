"""`balsa up` and `balsa down`: what can be typed, and what is answered."""

from __future__ import annotations

import shlex
import time
from argparse import ArgumentParser, ArgumentTypeError, Namespace
from collections.abc import Callable
from functools import cache
from typing import Any

from cluster.cluster_spec import Bounds, IpFamily, NetworkMode
from cluster.commands.doctor import kubectl_version
from cluster.commands.hints import as_typed, home_assignment
from cluster.components import COMPONENTS, plan
from cluster.components.component import Count
from cluster.errors import ClusterError
from cluster.home import HOME_VARIABLE, Home
from cluster.lifecycle import changes, up
from cluster.lifecycle.changes import ChangeRequest
from cluster.state import images, layout, spec_file
from cluster.supervisor import owner
from node.images.interface import PullMode
from node.network.egress.policy import Egress

MAX_PORT = 65535
OF_NODES = ("pull", "egress", "proxy-mode")  # what is a flag of every node, too
OR_BOUNDS = ", or two bounds such as 2..4 between which it follows the load"
PLACE = (
    "The cluster is stored in .balsa in the working directory, or in the directory that "
    f"${HOME_VARIABLE} names. Settings that are not given keep their values."
)

_kubectl = cache(kubectl_version.kubectl)


def arguments(parser: ArgumentParser) -> None:
    parser.epilog = PLACE
    settings_arguments(parser)
    parser.add_argument(
        "--reset",
        action="append",
        type=_resettable,
        metavar="FLAG",
        help=("reset a setting to its default, such as nodes or apiserver=--event-ttl; can be repeated"),
    )
    parser.add_argument(
        "--delete-volumes",
        action="store_true",
        help="when nodes are removed, delete their local volumes with all data",
    )
    parser.add_argument(
        "--delete-after",
        type=int,
        metavar="PID",
        help="stop and delete this new cluster when the process PID has ended, such as $$ in a script",
    )
    parser.add_argument(
        "--dry-run",
        action="store_true",
        help="print what would change, and the processes with their flags, without starting or changing anything",
    )


def settings_arguments(parser: ArgumentParser) -> None:
    """What a new cluster can be made of."""
    for count in _counts():
        words = count.setting.replace("_", " ")
        parser.add_argument(
            f"--{words.replace(' ', '-')}",
            type=_bounds(count.fewest, count.most) if count.by_load else _number(count.fewest, count.most),
            metavar="N",
            help=f"{count.help or f'number of {words}'}{OR_BOUNDS if count.by_load else ''} "
            f"(default: {count.default})",
        )
    parser.add_argument(
        "--port",
        type=_number(1, MAX_PORT),
        metavar="PORT",
        help="port of the API on 127.0.0.1 (default: a free port)",
    )
    parser.add_argument(
        "--network",
        choices=[str(mode) for mode in NetworkMode],
        help="how pods get addresses: in network namespaces, or on the loopback interface "
        f"(default: {NetworkMode.AUTO}, which is netns where the machine allows it)",
    )
    parser.add_argument(
        "--ip-family",
        choices=[str(each) for each in IpFamily],
        help="addresses of nodes, pods and services: IPv4 only, or IPv4 and IPv6 (dual), which a cluster can get "
        f"later, too (default: {IpFamily.IPV4})",
    )
    parser.add_argument(
        "--runtime",
        choices=["process", "containerd"],
        help="what runs the containers: Balsa itself, or one containerd for each node, which needs root "
        "(default: process)",
    )
    parser.add_argument(
        "--pull",
        choices=[str(mode) for mode in PullMode],
        help="when containers run this machine's programs instead of their image: when no registry can be reached "
        f"(auto), never (always), or always (off) (default: {PullMode.AUTO})",
    )
    parser.add_argument(
        "--egress",
        choices=[str(each) for each in Egress],
        help="what pods reach outside the cluster: what this machine reaches (on), nothing (off), or also the "
        f"credentials of cloud machines at 169.254.0.0/16 (all) (default: {Egress.ON})",
    )
    parser.add_argument(
        "--proxy-mode",
        choices=["nftables", "userspace"],
        help="who leads connections to services: the kernel, so that servers see their clients, or each "
        "node's agent (default: nftables, where the kernel has it)",
    )
    parser.add_argument(
        "--flag",
        dest="flags",
        action="append",
        type=_component_flag,
        metavar="COMPONENT=--FLAG[=VALUE]",
        help="add a flag to a component's own, as in apiserver=--audit-log-path=/tmp/audit.log; can be repeated",
    )
    parser.add_argument(
        "--exec",
        action="store_true",
        help="start each process as a separate program, which takes longer and uses more memory",
    )


def _counts() -> list[Count]:
    return [component.count for component in COMPONENTS.values()]


def chosen(args: Namespace) -> dict[str, Any]:
    """The settings that `settings_arguments` has taken. Raises ClusterError."""
    settings: dict[str, Any] = {
        name: value
        for name in (*(count.setting for count in _counts()), "port", "network", "ip_family")
        if (value := getattr(args, name)) is not None
    }
    of_nodes = [
        ("node", f"--{name}={value}")
        for name in OF_NODES
        if (value := getattr(args, name.replace("-", "_"))) is not None
    ]
    for component, flag in [*_runtime_flag(args.runtime), *of_nodes, *(args.flags or ())]:
        settings.setdefault("flags", {}).setdefault(component, []).append(flag)
    return settings


def run(args: Namespace) -> int:
    home = Home.resolve()
    wish = ChangeRequest(chosen(args), tuple(args.reset or ()), args.delete_volumes)
    if args.dry_run:
        return _dry_run(home, wish)
    other = Home.find_above(home)
    if other is not None and not home.spec.exists():
        print(
            as_typed(
                "this creates a new cluster; to start the cluster in the parent directory instead: "
                f"{home_assignment(other)} balsa up"
            )
        )
    owner.choose(home, args.delete_after)
    began = time.monotonic()
    up.up(home, wish, exec_=args.exec, meanwhile=_kubectl)
    print(f"the cluster is ready after {time.monotonic() - began:.1f} s. Now type:")
    for line in advice(home):
        print(f"  {line}")
    if of_images := images.situation(home):
        print(as_typed(of_images))
    return 0


def advice(home: Home) -> list[str]:
    """What to type next."""
    kubectl = _kubectl()
    remarks = [f"# kubectl {kubectl.how}: {each}" for each in kubectl.but]
    return [f"export KUBECONFIG={shlex.quote(str(home.kubeconfig))}", *remarks, "kubectl get nodes"]


def _runtime_flag(runtime: str | None) -> list[tuple[str, str]]:
    """Raises ClusterError for one that cannot be had."""
    if runtime == "containerd":
        from node.runtime.cri.containerd import local  # few need it

        if why := local.obstacle():
            raise ClusterError(f"--runtime containerd: {why}")
    return [("node", f"--container-runtime={runtime}")] if runtime else []


def _dry_run(home: Home, wish: ChangeRequest) -> int:
    layout.check_usable(home)
    spec = up.specification(home, wish)
    if (stored := spec_file.load(home)) is not None:
        for line in changes.differences(stored, spec):
            print(f"# {line}")
    for name in spec.at_most:
        print(f"# {name.replace('_', ' ')}: {spec.bounds(name)}, as the load needs; the fewest are shown")
    for process in plan.preview(spec, home):
        if COMPONENTS[process.component].at_first_use:
            print("# at its first use:")
        print(as_typed(shlex.join(["balsa", process.component, *process.argv])))
    return 0


def _component_flag(text: str) -> tuple[str, str]:
    component, _, flag = text.partition("=")
    if component not in COMPONENTS or not flag.startswith("--"):
        raise ArgumentTypeError(f"{text!r} is not COMPONENT=--FLAG; components: {', '.join(COMPONENTS)}")
    return component, flag


def _resettable(text: str) -> str:
    """A setting by its name, or COMPONENT=--FLAG."""
    name = text.removeprefix("--").replace("-", "_")
    if name == "port" or name in [count.setting for count in _counts()]:
        return name
    component, flag = _component_flag(text)
    return f"{component}={flag}"


def _number(fewest: int, most: int) -> Callable[[str], int]:
    def parse(text: str) -> int:
        if not (text.isascii() and text.isdigit() and fewest <= int(text) <= most):
            raise ArgumentTypeError(f"{text!r} is not a number from {fewest} to {most}")
        return int(text)

    return parse


def _bounds(fewest: int, most: int) -> Callable[[str], Bounds]:
    """A number, or two with dots between them."""
    number = _number(fewest, most)

    def parse(text: str) -> Bounds:
        lower, dots, upper = text.partition("..")
        try:
            bounds = Bounds(number(lower), number(upper if dots else lower))
        except ArgumentTypeError as error:
            hint = f"two numbers from {fewest} to {most}, such as 2..4"
            raise (ArgumentTypeError(f"{text!r} is not {hint}") if dots else error) from None
        if bounds.fewest > bounds.most:
            raise ArgumentTypeError(f"{text!r} begins with the larger number; try {upper}..{lower}")
        return bounds

    return parse
