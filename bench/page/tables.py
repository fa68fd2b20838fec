"""The text of each block of docs/reference/performance.md, from the saved results. Pure.

Every row that was measured is shown. A ratio by which Balsa loses is bold.
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from statistics import median
from typing import Any

from bench.loads import medians
from bench.loads.medians import OURS, Row
from bench.page import origins

MISSING = "This has not been measured at this commit."
BUSY = "**Other work kept the machine busy, so these ratios are rough, and the rates low.**"
_BUSY_LOAD = 3  # the load average per core; the part before may leave about two
START_ROW = "`balsa up` until three nodes are ready"
MEMORY_ROW = "Memory of all processes together, idle"
SECTIONS = {  # of the page, by their first block
    "pods": "A whole cluster",
    "others": "Other things that clusters hold",
    "requests": "API server",
    "durability": "Equal durability",
    "store": "Store",
    "store-loads": "Other loads of the store",
    "store-whole": "Whole operations of the store",
    "faults": "Faults",
    "handover": "Handover",
    "cluster": "Cluster",
    "network": "Network",
}
# Kubernetes waits 5 s before it empties a namespace, and etcd throttles a watch that catches up.
_PEER_WAITS = re.compile(r"delete .*namespace|watches that catch up")
_SIDES = (OURS, "kubernetes")
_GROUPS = ("pods", "others", "requests")
# The blocks that several parts fill. Every other block has the name of its part.
_FILLED_BY = {
    "handover": ("handover", "handover-large"),
    "cluster": ("start", "commands", "real-pods", "envtest"),
    "network": ("dns", "services", "egress", "ingress"),
}

# "stamp": the commit and the machine; "rounds": those of each group of loads; "drivers": each other part's
Saved = dict[str, Any]
Figures = Mapping[str, Any]
Cells = Sequence[str]


def blocks(saved: Saved) -> dict[str, str]:
    rows = {group: medians.of(saved["rounds"].get(group, ())) for group in _GROUPS}
    pods, others, requests = (list(row.values()) for row in rows.values())
    drivers = saved["drivers"]
    return {
        "pods": _phases(pods),
        "others": _phases(others),
        "requests": _requests(requests),
        "durability": _durability(drivers.get("durability", {}), saved["stamp"]["cpus"]),
        "store": _store(drivers.get("store", {})),
        "store-loads": _store(drivers.get("store-loads", {})),
        "store-whole": _store(drivers.get("store-whole", {})),
        "faults": _faults(drivers.get("faults", {})),
        "handover": _handover([drivers[driver] for driver in _FILLED_BY["handover"] if driver in drivers]),
        "cluster": _listed(
            drivers, {"start": _start, "commands": _commands, "real-pods": _real_pods, "envtest": _envtest}
        ),
        "network": _listed(
            drivers, {"dns": _dns, "services": _services, "egress": _egress, "ingress": _ingress}
        ),
    }


def blocks_of(parts: Collection[str], saved: Saved, page: str = "") -> dict[str, str | None]:
    """Return the blocks that these parts fill, and None for the others, which keep their origin in `page`."""
    found = {
        name: text if any(part in parts for part in _FILLED_BY.get(name, (name,))) else None
        for name, text in blocks(saved).items()
    }
    measured = {section: origins.of(saved["stamp"]) for name, section in SECTIONS.items() if found[name]}
    stamp = table(origins.HEADER, origins.cells(origins.read(page) | measured))
    return found | {"stamp": stamp, "losses": None}  # `summary.with_losses` fills it from the other tables


def counts_in_headline(title: str) -> bool:
    """Tell whether a row is a load in which the peer has no fixed wait."""
    return title != medians.START_TITLE and not _PEER_WAITS.match(title)


# ---- loads


def _phases(rows: Sequence[Row]) -> str:
    header = ("Workload", "Time (s)", "Speed-up", "CPU time (s)", "Slowest small write (ms)")
    cells = (
        (
            row["title"],
            _pair(row, "seconds"),
            _gain(row["speed"]),
            _pair(row, "cpu_s"),
            _pair(row, "write_worst_ms"),
        )
        for row in rows
    )
    return table(header, cells) + _remarks(rows)


def _requests(rows: Sequence[Row]) -> str:
    header = ("Workload", "Per second", "Speed-up", "p99 (ms)")
    cells = (
        (
            row["title"],
            _pair(row, "per_s") or f"{_pair(row, 'seconds')} s",
            _gain(row["speed"]),
            _pair(row, "p99_ms"),
        )
        for row in rows
    )
    return table(header, cells) + _remarks(rows)


def _durability(figures: Figures, cores: int) -> str:
    if not figures:
        return MISSING
    rows = list(medians.of(figures["rounds"]).values())
    was_busy = figures["load averages"][0] > _BUSY_LOAD * cores
    return f"{_requests(rows)}\n\n{BUSY}" if was_busy else _requests(rows)


def _pair(row: Row, figure: str) -> str:
    values = [row["sides"][side]["figures"].get(figure) for side in _SIDES]
    return " / ".join("none" if value is None else _number(value) for value in values) if any(values) else ""


def _remarks(rows: Sequence[Row]) -> str:
    failed = [
        f'{count:,} on {side.capitalize()} in "{row["title"]}"'
        for row in rows
        for side in _SIDES
        if (count := row["sides"][side]["figures"]["failed"])
    ]
    return f"\n\nRequests failed, in all rounds together: {'; '.join(failed)}." if failed else ""


# ---- the other drivers


def _store(figures: Figures) -> str:
    cells = (
        (
            name,
            _number(row["balsa"]),
            _number(row["etcd"]),
            _gain(median(row["by round"])),
        )
        for name, row in figures.items()
    )
    return table(("Measurement", "Balsa", "etcd", "Speed-up"), cells)


def _faults(figures: Figures) -> str:
    def outcome(row: Figures | None) -> Cells:
        if row is None:
            return "", ""
        failed = sum(row["failed"].values())
        broken = sum(row["broken"].values())
        pauses_s = sorted(row["pauses_s"])
        parts = [f"{failed + broken:,}" + (f" ({broken:,} ‡)" if broken else "")]
        if row["wrong_events"]:
            parts.append(f"{row['wrong_events']:,} events missed or repeated")
        return ", ".join(parts), f"{pauses_s[len(pauses_s) // 2]:.2f}, {pauses_s[-1]:.2f}"

    cells = (
        (name, f"{row['requests']:,}", *outcome(row), *outcome(figures["Kubernetes"].get(name)))
        for name, row in figures.get("Balsa", {}).items()
        if not name.startswith("kill the leading ")  # these clients need none of them; see `_handover`
    )
    return table(
        (
            "Fault",
            "Requests",
            "Failed requests",
            "Write pause (s)",
            "Kubernetes: failed requests",
            "Kubernetes: write pause (s)",
        ),
        cells,
    )


def _handover(runs: Sequence[Figures]) -> str:
    def row(run: Figures, component: str) -> Cells:
        sides = run["Balsa"], run["Kubernetes"]
        ours, theirs = (side[component] for side in sides)
        return (
            component + (f", among {run['pods']:,} pods" if run["pods"] else ""),
            str(ours["n"]),
            *(
                f"{_number(ours[percentile])} / {_number(theirs[percentile])}"
                for percentile in ("p50", "max")
            ),
            _gain(theirs["p50"] / ours["p50"]),
        )

    header = ("Killed leader", "Kills", "Median (s)", "Worst (s)", "Speed-up")
    return table(
        header, (row(run, component) for run in runs for component in ("scheduler", "controller-manager"))
    )


def _listed(drivers: Figures, parts: Mapping[str, Callable[[Figures], Iterator[Cells]]]) -> str:
    cells = (row for part, rows_of in parts.items() if part in drivers for row in rows_of(drivers[part]))
    missing = ", ".join(f"`{part}`" for part in parts if part not in drivers)
    remark = f"\n\nThese parts have not been measured at this commit: {missing}." if missing else ""
    return table(("Measurement", "Result"), cells) + remark if parts.keys() & drivers.keys() else MISSING


def _start(figures: Figures) -> Iterator[Cells]:
    up = figures["balsa up (s)"]
    idle = figures["idle"]
    yield START_ROW, f"{up['today']:.1f} s"
    yield MEMORY_ROW, f"{idle['memory before and after (PSS, MiB)'][0]:.0f} MiB"
    yield "CPU time of all processes together, idle", f"{idle['CPU time (ms per s)']:.0f} ms per s"


def _commands(figures: Figures) -> Iterator[Cells]:
    for command in ("balsa --help", "balsa env", "balsa status"):
        ms = figures[f"{command} (ms)"]
        beside = (
            f"{_cost(ms['today / kubectl --help'])} × the {ms['kubectl --help']:.0f} ms of `kubectl --help`"
        )
        yield f"`{command}`", f"{ms['today']:.0f} ms, {beside}"


def _real_pods(figures: Figures) -> Iterator[Cells]:
    one, many_s = figures["from an unpacked image"].values()
    yield "One pod of an unpacked image, from its creation to Running", f"{one['p50']:.2f} s"
    yield "50 such pods at once on one node", f"{many_s:.1f} s"


def _envtest(figures: Figures) -> Iterator[Cells]:
    ready = figures["until ready (s)"]
    beside = f"{_cost(ready['today / Kubernetes'])} × the time of etcd with kube-apiserver"
    yield "`balsa envtest` until it is ready", f"{ready['today']:.1f} s, {beside}"


def _dns(figures: Figures) -> Iterator[Cells]:
    yield "Answers of one node's DNS with 32 clients", f"{figures['answers per s, 32 clients']:,.0f} per s"
    yield (
        "p99 of DNS answers at 10,000 queries per second",
        f"{figures['10,000 questions per s (ms)']['p99']:.1f} ms",
    )


def _services(figures: Figures) -> Iterator[Cells]:
    for mode in ("nftables", "userspace"):
        yield (
            f"Through a service with the {mode} proxy, compared with the pod's own address",
            _traffic(figures[mode]),
        )


def _egress(figures: Figures) -> Iterator[Cells]:
    yield (
        "From a pod to a server on your machine's `127.0.0.1`, compared with a direct connection",
        _traffic(figures),
    )


def _traffic(figures: Figures) -> str:
    names = (
        "a request on an open connection (ms)",
        "a new connection with one request (ms)",
        "one stream (MB/s)",
    )
    request, connection, stream = (figures[name]["median of the ratios"] for name in names)
    return (
        f"a request takes {request:.2f} × the time, a new connection {connection:.2f} ×; "
        f"a stream has {stream:.2f} × the speed"
    )


def _ingress(figures: Figures) -> Iterator[Cells]:
    for prefix, title in (
        ("", "Identical requests through the ingress controller"),
        ("varied_", "Varying requests and responses through the ingress controller"),
    ):
        rate = figures[f"{prefix}balsa_requests_per_cpu_s"]
        ratio = figures[f"{prefix}ratio"]
        yield title, f"{rate:,} per CPU second, {_gain(ratio)} × nginx"


# ---- text


def table(header: Cells, rows: Iterable[Cells]) -> str:
    lines = [f"| {' | '.join(row)} |" for row in rows]
    return "\n".join([f"| {' | '.join(header)} |", f"|{'---|' * len(header)}", *lines]) if lines else MISSING


def _number(value: float) -> str:
    return f"{value:,.{0 if value >= 100 else 1 if value >= 1 else 2}f}"


def _gain(ratio: float) -> str:
    return f"**{ratio:.2f}**" if ratio < 1 else f"{ratio:.2f}"


def _cost(ratio: float) -> str:
    return f"**{ratio:.2f}**" if ratio > 1 else f"{ratio:.2f}"
