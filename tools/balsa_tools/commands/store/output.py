"""Prints answers as etcdctl does, with their bytes unchanged."""

from __future__ import annotations

import sys
from argparse import Namespace
from collections.abc import Iterable, Iterator, Sequence

import msgspec

from balsa_store.client import KeyValue

_FIELDS = ("key", "create_revision", "mod_revision", "version", "value", "lease")  # in etcdctl's order


def show(args: Namespace, document: object, lines: Iterable[str | bytes]) -> None:
    """Print an answer at once, in the chosen format. The lines that are bytes are keys and values."""
    if args.write_out == "json":
        sys.stdout.buffer.write(msgspec.json.encode(document) + b"\n")
    else:
        sys.stdout.buffer.writelines(_line(each, args.hex) + b"\n" for each in lines)
    sys.stdout.buffer.flush()


def show_rows(
    args: Namespace, document: object, columns: Sequence[str], rows: Iterable[Sequence[object]]
) -> None:
    """Print an answer that can also be shown as a table."""
    cells = [[str(cell).lower() if isinstance(cell, bool) else str(cell) for cell in row] for row in rows]
    show(args, document, _table(columns, cells) if args.write_out == "table" else map(", ".join, cells))


def answer(revision: int, **fields: object) -> dict[str, object]:
    """Make the JSON document of an answer, which leaves out what is empty."""
    return filled(header={"revision": revision}, **fields)


def filled(**fields: object) -> dict[str, object]:
    """Return the fields that are not empty, with keys as etcdctl's JSON has them."""
    return {name: _plain(each) for name, each in fields.items() if each}


def pairs(*found: KeyValue | None) -> list[bytes]:
    """List each key, followed by its value."""
    return [part for each in found if each for part in (each.key, each.value)]


def _table(columns: Sequence[str], rows: Sequence[Sequence[str]]) -> Iterator[str]:
    widths = [max(map(len, column)) for column in zip(columns, *rows, strict=True)]

    def rule(left: str, middle: str, right: str) -> str:
        return left + middle.join("─" * (width + 2) for width in widths) + right

    def line(cells: Sequence[str], alignment: str) -> str:
        return "│" + "".join(
            f" {cell:{alignment}{width}} │" for cell, width in zip(cells, widths, strict=True)
        )

    yield from (rule("┌", "┬", "┐"), line(columns, "^"), rule("├", "┼", "┤"))
    yield from (line(row, ">") for row in rows)
    yield rule("└", "┴", "┘")


def _plain(value: object) -> object:
    if isinstance(value, KeyValue):
        return filled(**{name: getattr(value, name) for name in _FIELDS})
    return list(map(_plain, value)) if isinstance(value, list) else value


def _line(line: str | bytes, as_hex: bool) -> bytes:
    if isinstance(line, str):
        return line.encode(errors="surrogateescape")
    return b"".join(b"\\x%02x" % each for each in line) if as_hex else line
