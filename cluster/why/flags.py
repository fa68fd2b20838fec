"""The arguments of `balsa why`."""

from __future__ import annotations

from argparse import ArgumentParser


def arguments(parser: ArgumentParser) -> None:
    parser.add_argument(
        "target",
        nargs="+",
        metavar="KIND/NAME",
        help="the object to explain, such as pod/web-1 or deployment/web",
    )
    parser.add_argument("-n", "--namespace", default="default", help="namespace of the object")
    parser.add_argument("-o", "--output", choices=["text", "json"], default="text", help="form of the output")
