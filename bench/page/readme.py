"""The README's "Figures". They are taken from the tables of docs/performance.md, so the two agree also after a run
that has measured only some of those. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator
from statistics import median_low
from typing import NamedTuple

from bench.page import markers, origins, tables
from bench.page.tables import Cells

_PAGE = "docs/performance.md"
_SPEED = "× as fast"
_MAX_NAMED_LOSSES = 3  # for each peer
# what is measured, its blocks, and the peer
_COMPARISONS = (
    ("the store", ("store", "store-loads"), "three members of etcd 3.7"),
    ("API writes", ("durability",), "Kubernetes on three members of etcd"),
    ("API and controllers", ("pods", "others", "requests"), "Kubernetes on one etcd"),
)
# The titles of loads, as parts of a sentence. Any other title is quoted.
_IN_WORDS = {
    r"renewals of a lease.*": "renewing leases",
    r"turns at one lock.*": "a contended lock",
    r"create .*, 1 client": "creating objects from one client",
    r"create (\w+), (\d+ clients)": r"creating \1s from \2",
    r"create \d+ Secrets .*": "creating large Secrets",
    r"(\w+) events, (\d+ watchers).*": r"sending \1 events to \2",
    r"\w+ events as JSON .*, (\d+) such watchers": r"sending JSON to \1 watchers",
}


class _Speed(NamedTuple):
    ratio: float
    is_loss: bool  # the page prints it in bold, also where it rounds to 1.00


def figures(page: str) -> str:
    cores = " or ".join(sorted({each.machine.split()[0] for each in origins.read(page).values()}, key=int))
    rows = [*_comparisons(page), *_failover(page), *_idle(page)]
    return (
        f"Ratios are medians of [many loads]({_PAGE}), with their range. Many cores\n"
        f"[should shrink the lead]({_PAGE}#more-cores).\n\n"
        f"{tables.table((f'on {cores} cores', 'peer', 'Balsa, with three members'), rows)}\n\n{_losses(page)}"
    )


def _comparisons(page: str) -> Iterator[Cells]:
    for subject, blocks, peer in _COMPARISONS:
        if speeds := sorted(each.ratio for each in _speeds(page, blocks).values()):
            busy = ", on a busy machine" if tables.BUSY in markers.text(page, blocks[0]) else ""
            yield (
                subject,
                _with_versions(peer, page, blocks[0]),
                f"{median_low(speeds):.1f} × as fast ({speeds[0]:.2f} to {speeds[-1]:.1f}){busy}",
            )


def _failover(page: str) -> Iterator[Cells]:
    if row := markers.rows(page, "faults").get("kill the store's leader"):
        ours, theirs = (row[each].partition(",")[0] for each in ("pause, s", "its pause, s"))
        yield (
            "store leader killed",
            _with_versions("Kubernetes on three members of etcd", page, "faults"),
            f"writes pause for {ours} s; the peer's for {theirs} s",
        )


def _idle(page: str) -> Iterator[Cells]:
    rows = markers.rows(page, "cluster")
    if tables.START_ROW in rows:
        start, memory = (rows[each]["figure"] for each in (tables.START_ROW, tables.MEMORY_ROW))
        yield "three nodes", "none", f"start in {start}, and idle in {memory}"


def _losses(page: str) -> str:
    clauses = []
    store, *api = (blocks for _, blocks, _ in _COMPARISONS)
    for peer, comparisons in (("etcd", [store]), ("Kubernetes", api)):
        loads = sorted((speed, title) for each in comparisons for title, speed in _speeds(page, each).items())
        lost = list(dict.fromkeys(_in_words(title) for speed, title in loads if speed.is_loss))
        if len(lost) > _MAX_NAMED_LOSSES:
            lost[_MAX_NAMED_LOSSES:] = [f"{len(lost) - _MAX_NAMED_LOSSES} more"]
        if lost:
            clauses.append(f"than {peer} at {' and '.join(filter(None, (', '.join(lost[:-1]), lost[-1])))}")
    where = ", and ".join(clauses) or "in none of these loads"
    return f"Balsa is [slower]({_PAGE}#where-balsa-loses) {where}."


def _in_words(title: str) -> str:
    for pattern, words in _IN_WORDS.items():
        if found := re.fullmatch(pattern, title):
            return found.expand(words)
    return f'"{title}"'


def _speeds(page: str, blocks: tuple[str, ...]) -> dict[str, _Speed]:
    return {
        title.removesuffix(", per s"): _Speed(float(row[_SPEED].strip("*")), row[_SPEED].startswith("*"))
        for block in blocks
        for title, row in markers.rows(page, block).items()
        if tables.counts_in_headline(title)
    }


def _with_versions(peer: str, page: str, block: str) -> str:
    if not peer.startswith("Kubernetes"):
        return peer
    origin = origins.read(page)[tables.SECTIONS[block]]
    return f"{peer.replace('Kubernetes', f'Kubernetes {origin.kubernetes}')} {origin.etcd}"
