"""`balsa token`: print the command by which another machine joins."""

from __future__ import annotations

import sys
import time
from argparse import ArgumentParser, Namespace
from dataclasses import replace

from certs import ca, yaml_text
from cluster import control, health
from cluster.client import ClusterClient
from cluster.cluster_spec import IpFamily
from cluster.commands.kubeconfig import lifetime
from cluster.errors import ClusterError
from cluster.machines import invitation
from cluster.state import spec_file
from control_plane.api import meta


def arguments(parser: ArgumentParser) -> None:
    parser.add_argument(
        "--ttl",
        type=lifetime,
        default="24h",
        metavar="DURATION",
        help="how long machines can join with it (default: 24h)",
    )
    parser.add_argument(
        "--kubeconfig",
        action="store_true",
        help="print a file for a real kubelet's --bootstrap-kubeconfig instead",
    )


def run(args: Namespace) -> int:
    home, spec = spec_file.existing()
    if not spec.listen:
        raise ClusterError("other machines cannot reach this cluster; first type: balsa up --listen ADDRESS")
    if not args.kubeconfig and control.call(home, {"op": "status"})["network"] != "netns":
        raise ClusterError("machines can join only a cluster that has network namespaces; see `balsa doctor`")
    if not args.kubeconfig and spec.ip_family != IpFamily.IPV4:
        raise ClusterError("machines cannot join a dual-stack cluster: only IPv4 passes between them")
    client = ClusterClient(home, spec)
    token, config = (
        health.guarded(home, lambda: invitation.create(client, args.ttl)),
        invitation.outside_config(client),
    )
    if args.kubeconfig:
        print(yaml_text.dump(replace(config, token=token).document("balsa", "bootstrap")), end="")
    else:
        print(
            f"balsa join {spec.listen} --token {token} --discovery-token-ca-cert-hash {ca.key_hash(config.ca_data)}"
        )
    revocation = f"kubectl delete secret -n kube-system bootstrap-token-{token.partition('.')[0]}"
    print(
        f"# valid until {meta.rfc3339(time.time() + args.ttl)}; this ends it sooner: {revocation}",
        file=sys.stderr,
    )
    return 0
