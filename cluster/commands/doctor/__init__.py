"""`balsa doctor`. Its checks import much of a node, which `balsa up` avoids when it looks for kubectl."""

from __future__ import annotations

from argparse import Namespace

from cluster.home import Home


def run(_: Namespace) -> int:
    from cluster.commands.doctor.checks import examine

    for finding in examine(Home.find()):
        print(*finding.lines(), sep="\n")
    return 0
