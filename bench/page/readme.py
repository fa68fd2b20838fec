"""The README's "Figures". They are taken from the tables of docs/reference/performance.md, so the two agree also
after a run that has measured only some of those. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator
from statistics import median_low
from typing import NamedTuple

from bench.page import markers, origins, tables
from bench.page.tables import Cells

_PAGE = "docs/reference/performance.md"
_SPEED = "Speed-up"
_MAX_NAMED_LOSSES = 3  # for each peer
# what is measured, its blocks, and the peer
_COMPARISONS = (
    ("Store reads, writes, watches and leases", ("store", "store-loads"), "three members of etcd 3.7"),
    ("API writes", ("durability",), "Kubernetes on three members of etcd"),
    (
        "API requests, scheduling and controllers",
        ("pods", "others", "requests"),
        "Kubernetes on one member of etcd",
    ),
)
# The titles of loads, as parts of a sentence. Any other title is quoted.
_IN_WORDS = {
    r"renewals of a lease.*": "renewing leases",
    r"renewals .* one at a time.*": "renewing many leases one at a time",
    r".* keys without their values.*": "listing keys without their values",
    r"reads of (.*) keys at once.*": r"reading \1 keys at once",
    r"the worst small put during a compaction.*": "writing during a compaction",
    r"transactions of (\d+) puts.*": r"transactions of \1 puts",
    r"puts, 1 client, (.*) watches of other prefixes": r"writing from one client beside \1 idle watches",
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
    header = ("Workloads", "Compared with", "Median speed-up", "Lowest to highest")
    paragraphs = (
        f"These figures are from a machine with {cores} cores. Balsa's store has three members in each comparison. "
        "A speed-up of\n2 × means that Balsa does the same work in half the time.",
        tables.table(header, _comparisons(page)),
        "\n".join(f"- {fact}" for fact in (*_failover(page), *_idle(page), *_losses(page))),
        "Each Balsa process uses one core, so expect a smaller advantage on a machine with many cores.\n"
        f"[Performance]({_PAGE}) has every workload and the method.",
    )
    return "\n\n".join(filter(None, paragraphs))


def _comparisons(page: str) -> Iterator[Cells]:
    for subject, blocks, peer in _COMPARISONS:
        if speeds := sorted(each.ratio for each in _speeds(page, blocks).values()):
            busy = ", on a busy machine" if tables.BUSY in markers.text(page, blocks[0]) else ""
            yield (
                subject,
                _with_versions(peer, page, blocks[0]),
                f"{median_low(speeds):.1f} ×{busy}",
                f"{speeds[0]:.2f} to {speeds[-1]:.1f} ×",
            )


def _failover(page: str) -> Iterator[str]:
    if row := markers.rows(page, "faults").get("kill the store's leader"):
        ours, theirs = (
            row[each].partition(",")[0] for each in ("Write pause (s)", "Kubernetes: write pause (s)")
        )
        yield (
            f"When the store's leader is killed, API writes pause for {ours} s. "
            f"In Kubernetes with etcd, they pause for {theirs} s."
        )


def _idle(page: str) -> Iterator[str]:
    rows = markers.rows(page, "cluster")
    if tables.START_ROW in rows:
        start, memory = (rows[each]["Result"] for each in (tables.START_ROW, tables.MEMORY_ROW))
        yield f"A three-node cluster starts in {start}, and uses {memory} of memory when it is idle."


def _losses(page: str) -> Iterator[str]:
    store, *api = (blocks for _, blocks, _ in _COMPARISONS)
    for peer, comparisons in (("etcd", [store]), ("Kubernetes", api)):
        loads = sorted((speed, title) for each in comparisons for title, speed in _speeds(page, each).items())
        lost = list(dict.fromkeys(_in_words(title) for speed, title in loads if speed.is_loss))
        if len(lost) > _MAX_NAMED_LOSSES:
            largest = _listed(lost[:_MAX_NAMED_LOSSES])
            yield f"Balsa is slower than {peer} in {len(lost)} kinds of workload. It loses most at {largest}."
        elif lost:
            yield f"Balsa is slower than {peer} at {_listed(lost)}."


def _listed(items: list[str]) -> str:
    return " and ".join(filter(None, (", ".join(items[:-1]), items[-1])))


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
