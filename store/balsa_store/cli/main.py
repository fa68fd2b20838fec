"""Runs one of the commands, and imports only that one."""

from __future__ import annotations

import importlib

COMMANDS = ("certs", "snapshot", "status", "verify")


def main(argv: list[str]) -> int:
    return int(importlib.import_module(f"balsa_store.cli.{argv[0]}_command").main(argv[1:]))
