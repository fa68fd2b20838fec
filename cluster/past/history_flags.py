"""The arguments of `balsa history`."""

from __future__ import annotations

from argparse import ArgumentParser

from cluster.past import moment


def arguments(parser: ArgumentParser) -> None:
    parser.add_argument("target", nargs="+", metavar="KIND/NAME", help="the object, such as deployment/web")
    parser.add_argument(
        "-n", "--namespace", help="namespace of the object (default: that of your kubeconfig)"
    )
    parser.add_argument(
        "--since", metavar="TIME", help=f"only later changes; TIME is like {moment.FORMS.lstrip('-')}"
    )
    parser.add_argument("-o", "--output", choices=["text", "json"], default="text", help="form of the output")
    parser.add_argument("-f", "--follow", action="store_true", help="go on with changes as they happen")
