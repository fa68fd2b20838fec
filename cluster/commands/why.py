"""`balsa why TARGET`: explain what an object waits for, or why it fails.

The exit status is 0 when all is well, and 1 when it is not or the command failed.
"""

from __future__ import annotations

import asyncio
from argparse import ArgumentParser, Namespace

import orjson

from certs.errors import CertsError
from certs.kubeconfig import KubeConfig
from cluster.commands.hints import as_typed
from cluster.errors import ClusterError
from cluster.home import Home
from cluster.state import spec_file
from cluster.why import render, target
from cluster.why.fetch import fetch
from node.network import listening


def arguments(parser: ArgumentParser) -> None:
    parser.add_argument(
        "target",
        nargs="+",
        metavar="KIND/NAME",
        help="the object to explain, such as pod/web-1 or deployment/web",
    )
    parser.add_argument("-n", "--namespace", default="default", help="namespace of the object")
    parser.add_argument("-o", "--output", choices=["text", "json"], default="text", help="form of the output")


def run(args: Namespace) -> int:
    if len(args.target) > 2:
        raise target.UnknownTarget("name the object as KIND/NAME")
    resource, name = target.parse(args.target)
    namespace = name if resource == "namespaces" else args.namespace
    home, _ = spec_file.existing()
    world = asyncio.run(fetch(home, _config(home), namespace))
    if resource in ("services", "ingresses"):
        addresses = {pod["status"].get("podIP") for pod in world.all("pods")}
        world.listening = listening.of_pods(home.network, addresses)
    cause = target.explain(world, resource, name)
    if args.output == "json":
        print(orjson.dumps(render.document(cause, world.complaints), option=orjson.OPT_INDENT_2).decode())
    else:
        print(as_typed(render.text(cause, world.complaints)))
    return 0 if cause.healthy else 1


def _config(home: Home) -> KubeConfig:
    """Load the administrator's kubeconfig. Raises ClusterError."""
    try:
        return KubeConfig.load(home.admin)
    except CertsError as error:
        raise ClusterError(f"{error}; `balsa kubeconfig` creates it again") from error
