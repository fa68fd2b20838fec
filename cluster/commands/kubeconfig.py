"""`balsa kubeconfig`: write the cluster's kubeconfig again, say where it is, merge it into the user's own."""

from __future__ import annotations

import os
import shlex
from argparse import ArgumentParser, Namespace

from certs.errors import CertsError
from cluster.errors import ClusterError
from cluster.state import kubeconfigs, pki, spec_file


def arguments(parser: ArgumentParser) -> None:
    what = parser.add_mutually_exclusive_group()
    what.add_argument(
        "--content", action="store_true", help="print the content of the file instead of its path"
    )
    what.add_argument(
        "--merge",
        action="store_true",
        help=(
            "add the cluster to ~/.kube/config, or to the first file in $KUBECONFIG, and make it "
            "the current context"
        ),
    )


def run(args: Namespace) -> int:
    home, spec = spec_file.existing()
    try:
        pki.ensure(home, spec)
    except (CertsError, OSError) as error:
        raise ClusterError(f"cannot write {home.kubeconfig}: {error}") from error
    if args.merge:
        path = kubeconfigs.target(home, os.environ)
        before, now = kubeconfigs.merge(home, spec, path), kubeconfigs.context_name(home, spec)
        print(f"the current context in {path} is {now}")
        if before and before != now:
            print(f"to switch back: kubectl config use-context {shlex.quote(before)}")
    elif args.content:
        print(home.kubeconfig.read_text(), end="")
    else:
        print(home.kubeconfig)
    return 0
