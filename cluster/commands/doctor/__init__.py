"""`balsa doctor`: check what this machine allows a cluster to do.

The checks are in `checks` and `cgroups`, and each gives a `finding`. They import much of the node's code, so
`kubectl_version`, which `balsa up` needs too, is a module of its own.
"""

from __future__ import annotations

from argparse import Namespace

from cluster.home import Home


def run(_: Namespace) -> int:
    from cluster.commands.doctor.checks import examine

    for finding in examine(Home.find()):
        print(*finding.lines(), sep="\n")
    return 0
