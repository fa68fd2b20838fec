"""/metrics/resource: what containers, pods and the node use, in Prometheus' text format and under kubelet's names.

metrics-server reads it for `kubectl top` and for horizontal autoscaling. Pure, from the summary of `stats`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from balsa_control_plane.api.meta import Object
from balsa_node.agent import stats, times

Value = Callable[[Object], float | None]


def _cpu_s(used: Object) -> float:
    return float(used["cpu"]["usageCoreNanoSeconds"]) / stats.NS


def _memory_bytes(used: Object) -> float:
    return int(used["memory"]["workingSetBytes"])


def _swap_bytes(used: Object) -> float | None:
    return int(used["swap"]["swapUsageBytes"]) if "swap" in used else None


def _start_s(used: Object) -> float:
    return times.parse(used["startTime"])


_CPU = ("cpu_usage_seconds_total", "counter", "Cumulative cpu time consumed in core-seconds", _cpu_s)
_MEMORY = ("memory_working_set_bytes", "gauge", "Current working set in bytes", _memory_bytes)
_SWAP = ("swap_usage_bytes", "gauge", "Current amount of swap in bytes", _swap_bytes)
_START = ("start_time_seconds", "gauge", "Start time since unix epoch in seconds", _start_s)
_FAMILIES: tuple[tuple[str, tuple[tuple[str, str, str, Value], ...]], ...] = (
    ("container", (_CPU, _MEMORY, _SWAP, _START)),
    ("node", (_CPU, _MEMORY, _SWAP)),
    ("pod", (_CPU, _MEMORY, _SWAP)),
)


def text(summary: Object, measured_at_s: float | None = None) -> str:
    """Render a /stats/summary document as /metrics/resource in Prometheus' text format, which requires all
    lines of a metric to be together."""
    used = {
        "container": list(_labelled_containers(summary)),
        "node": [("", summary["node"])],
        "pod": list(_labelled_pods(summary)),
    }
    lines = []
    for whose, metrics in _FAMILIES:
        for name, kind, says, value in metrics:
            lines += [f"# HELP {whose}_{name} {says}", f"# TYPE {whose}_{name} {kind}"]
            timestamp = "" if measured_at_s is None or value is _start_s else f" {int(measured_at_s * 1000)}"
            values = ((labels, value(each)) for labels, each in used[whose])
            lines += [
                f"{whose}_{name}{labels} {each}{timestamp}" for labels, each in values if each is not None
            ]
    lines += [
        "# HELP resource_scrape_error 1 if there was an error while getting container metrics, 0 otherwise"
    ]
    lines += ["# TYPE resource_scrape_error gauge", "resource_scrape_error 0", ""]
    return "\n".join(lines)


def _labelled_containers(summary: Object) -> Iterator[tuple[str, Object]]:
    for pod in summary["pods"]:
        for each in pod["containers"]:
            yield _labels(container=each["name"], **_pod_labels(pod)), each


def _labelled_pods(summary: Object) -> Iterator[tuple[str, Object]]:
    return ((_labels(**_pod_labels(pod)), pod) for pod in summary["pods"])


def _pod_labels(pod: Object) -> dict[str, Any]:
    return {"namespace": pod["podRef"]["namespace"], "pod": pod["podRef"]["name"]}


def _labels(**labels: str) -> str:
    """Format the labels of a metric. Kubernetes names need no escaping."""
    return "{" + ",".join(f'{name}="{value}"' for name, value in labels.items()) + "}"
