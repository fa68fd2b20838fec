"""`balsa join` and `balsa leave`, and what `up` and `status` do on a machine that has joined."""

from __future__ import annotations

import re
import socket
import sys
import time
from argparse import ArgumentParser, ArgumentTypeError, Namespace
from collections.abc import Callable
from contextlib import suppress

from cluster import settings, stop
from cluster.commands.hints import as_typed
from cluster.errors import ClusterError
from cluster.home import Home
from cluster.lifecycle import launch, upgrade
from cluster.lifecycle.progress import Progress
from cluster.supervisor import fork

LABEL = r"[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?"


def arguments(parser: ArgumentParser) -> None:
    parser.epilog = "`balsa token` on the cluster's first machine prints this command."
    add = parser.add_argument
    add("server", type=_server, metavar="ADDRESS[:PORT]", help="where the cluster listens")
    add(
        "--token",
        required=True,
        type=_like(r"[a-z0-9]{6}\.[a-z0-9]{16}", "abcdef.0123456789abcdef"),
        help="a bootstrap token",
    )
    add(
        "--discovery-token-ca-cert-hash",
        dest="pinned",
        required=True,
        type=_like("sha256:[0-9a-f]{64}", "sha256: with 64 hexadecimal digits"),
        metavar="HASH",
        help="hash of the public key of the cluster's CA",
    )
    add(
        "--node-name",
        type=_like(LABEL, "worker-1"),
        metavar="NAME",
        help="name of the node (default: the host's)",
    )
    add(
        "--node-flag",
        action="append",
        default=[],
        metavar="FLAG",
        help="as in --node-flag=--max-pods=20; can be repeated",
    )
    add(
        "--rejoin",
        action="store_true",
        help="on a machine that has joined: follow the cluster to this address, or join the one that has "
        "replaced it, and keep this node's name and volumes",
    )
    add(
        "--no-autostart",
        action="store_true",
        help="install no systemd unit that starts the node after a reboot",
    )


def run(args: Namespace) -> int:
    home, began = Home.resolve(), time.monotonic()
    fork.import_aiohttp()
    from cluster.machines import autostart, join
    from cluster.state import joined

    first, port = args.server
    name = args.node_name or (joined.load(home).name if args.rejoin else _host_name())
    wanted = join.Request(first, port, args.token, args.pinned, name, args.node_flag)
    of_autostart: list[str] = []

    def enable() -> None:
        of_autostart.append(autostart.BY_HAND if args.no_autostart else autostart.enable(home))

    with launch.interrupted_by_signals():
        (join.rejoin if args.rejoin else join.join)(home, wanted, Progress(sys.stdout, began), enable)
    print(f"this machine is the node {wanted.name} after {time.monotonic() - began:.1f} s")
    print(as_typed(of_autostart[0]))
    return 0


def leave_arguments(parser: ArgumentParser) -> None:
    parser.epilog = (
        "Pods are stopped at once. To move them gently first: kubectl drain NAME --ignore-daemonsets"
    )
    parser.add_argument(
        "--delete-volumes", action="store_true", help="delete this node's local volumes with all data"
    )


def leave(args: Namespace) -> int:
    from cluster.machines import autostart, member
    from cluster.state import intents, joined
    from node.agent.volumes.local_path import DIRECTORY

    home, name, has_left = Home.resolve(), "NAME", False
    if intents.is_deleting(home):  # the cluster was told before that began
        member.forget(home)
        print(f"this machine has left the cluster, and {home.root} is tidied up")
        return 0
    if not home.membership.exists() and intents.Join.read(home) is None:
        raise ClusterError(f"this machine has joined no cluster in {home.root}")
    volumes = sorted(each.name for each in (joined.Files(home).node / DIRECTORY).glob("*"))
    if volumes and not args.delete_volumes:
        raise ClusterError(
            f"this node holds the data of local volumes ({', '.join(volumes)}); nothing was changed. "
            "--delete-volumes deletes them, and `balsa join … --rejoin` takes them to another cluster"
        )
    with Progress(sys.stdout, time.monotonic()).during("leaving"):
        stop.stop(home)
        with suppress(ClusterError):  # damaged files do not keep anybody in
            has_left = member.resign_unfinished(home)
        with suppress(ClusterError):
            name = joined.load(home).name
            has_left = member.resign(member.config_of(home), name)
    autostart.disable(home)
    member.forget(home)
    print(f"this machine has left the cluster, and {home.root} is tidied up")
    if not has_left:
        print(f"the cluster could not be told; there, type: kubectl delete node {name}")
    return 0


def up(home: Home) -> int:
    """Start the node again. One that cannot reach its cluster goes on trying, as after a reboot."""
    fork.import_aiohttp()
    from cluster.machines import member

    progress = Progress(sys.stdout, time.monotonic())
    upgrade.upgrade(home, time.monotonic(), progress)
    progress.say(f"starting the node in {home.root}")
    if (why := member.start(home, progress)) == member.REMOVED:
        stop.stop(home)
        raise ClusterError(why)
    if why:
        progress.warn(as_typed(f"{why}; the node goes on trying"))
    return 0


def _host_name() -> str:
    if not re.fullmatch(LABEL, name := socket.gethostname().lower()):
        raise ClusterError(f"the host name {name!r} cannot be that of a node; choose one with --node-name")
    return name


def _server(text: str) -> tuple[str, int]:
    try:
        address, _, port = settings.by_key()["listen"].parse(text.removeprefix("https://")).partition(":")
    except ValueError as error:
        raise ArgumentTypeError(str(error)) from None
    return address, int(port)


def _like(pattern: str, example: str) -> Callable[[str], str]:
    def checked(text: str) -> str:
        if not re.fullmatch(pattern, text):
            raise ArgumentTypeError(f"it has to be like {example}")
        return text

    return checked
