"""Watching the steady state: the user's checks all the time, and the cluster's own health between rounds."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from cluster.chaos import checks, probes, strikes
from cluster.chaos.checks import Check
from cluster.chaos.outcome import API_NAME, UNREADABLE, Record
from cluster.chaos.plan import Entry
from cluster.client import ClusterClient
from cluster.components import COMPONENTS
from cluster.errors import ClusterError
from control_plane.api import meta
from control_plane.api.errors import StatusError

API = Check(checks.OBJECT, "namespace/default", API_NAME, {"jsonpath": "{.kind}"}, 0.25, 2.0, None)
"""What users of kubectl feel. It is shown, and has to recover, but may fail meanwhile."""


async def watch(check: Check, probe: probes.Probe, record: Record, clock: Callable[[], float]) -> None:
    """One try after another, until it is cancelled."""
    while True:
        began_s = clock()
        try:
            async with asyncio.timeout(check.timeout_s):
                problem = await probe()
        except TimeoutError:
            problem = f"{UNREADABLE} gave " if _reads_object(check) else ""
            problem += f"no answer within {check.timeout_s:g} s"
        except probes.FAILURES as error:
            is_answer = isinstance(error, StatusError) and error.code == 404
            problem = f"{UNREADABLE} failed: " if _reads_object(check) and not is_answer else ""
            problem += str(error) or type(error).__name__
        record.note(began_s, clock(), "".join(each if each.isprintable() else " " for each in problem))
        await asyncio.sleep(began_s + check.every_s - clock())


def _reads_object(check: Check) -> bool:
    return check.kind == checks.OBJECT and check is not API


def failing(records: Sequence[Record], since_s: float) -> str:
    """The first check that has not passed since then; empty when all have."""
    for each in records:
        if each.trouble or each.tried_s < since_s:
            return f"{each.name}: {each.trouble or 'it has not answered yet'}"
    return ""


def unwell(ask: ClusterClient, struck: Collection[str]) -> str:
    """Why the cluster could not take the next fault; empty when it could. It blocks. Raises ClusterError."""
    rows = strikes.processes(ask.home)
    for name, row in rows.items():
        if row["faults"]:
            return f"{name} has the fault {row['faults'][0]}"
        if row["state"] in ("paused", "restarting"):
            return f"{name} is {row['state']}"
        if name in struck and (why := COMPONENTS[row["component"]].not_back(ask, name)):
            return f"{name} is not back: {why}"
    nodes, why = ask.api("/api/v1/nodes?labelSelector=balsa.dev/hollow!=true")
    for node in nodes["items"] if nodes else ():
        if meta.name_of(node) in rows and not meta.condition_is_true(node, "Ready"):
            return f"{meta.name_of(node)} is not Ready"
    return why


def unreplaced(ask: ClusterClient, at_start: Mapping[Entry, int]) -> str:
    """Pods that were killed count as broken until as many are ready as at the start. It blocks."""
    for entry, wanted in at_start.items():
        try:
            ready = sum(strikes.pods(ask, entry).values())
        except ClusterError as error:
            return str(error)
        if ready < wanted:
            return f"{ready} of {wanted} pods of {entry.target} are ready"
    return ""


def pods_on(ask: ClusterClient, nodes: Collection[str]) -> dict[str, bool]:
    """Those that should run, and whether each is ready. It blocks."""
    lists = (ask.api(f"/api/v1/pods?fieldSelector=spec.nodeName%3D{node}")[0] for node in nodes)
    return {
        f"pod/{meta.name_of(pod)} in {meta.namespace_of(pod)}": meta.condition_is_true(pod, "Ready")
        for found in filter(None, lists)
        for pod in found["items"]
        if pod["status"].get("phase") not in ("Succeeded", "Failed")
        and not pod["metadata"].get("deletionTimestamp")
    }


@dataclass(frozen=True, slots=True)
class Before:
    """The pods of the nodes that a round will strike."""

    nodes: Collection[str] = ()
    pods: Mapping[str, bool] = field(default_factory=dict)

    def missed(self, ask: ClusterClient) -> str:
        """A pod that was ready, is still there, and is not ready again. It blocks."""
        now = pods_on(ask, self.nodes)
        return next((f"{name} is not ready" for name in now if self.pods.get(name) and not now[name]), "")
