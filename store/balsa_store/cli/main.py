"""Runs one of the commands, and imports only that one."""

from __future__ import annotations

import importlib
from collections.abc import Callable

COMMANDS = ("certs", "snapshot", "status", "verify")


def main(argv: list[str], spell: Callable[[str], str] = str) -> int:
    """`spell` makes a suggested command name the user's cluster. Only `status` suggests one that needs that."""
    command = importlib.import_module(f"balsa_store.cli.{argv[0]}_command").main
    return int(command(argv[1:], spell) if argv[0] == "status" else command(argv[1:]))
