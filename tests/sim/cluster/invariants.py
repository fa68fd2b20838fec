"""What must hold at every revision, at every start of a container, and at every write of a leader."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping

from cluster.chaos.consistency.kubernetes_rules import KubernetesRules
from control_plane.api import meta
from control_plane.api.meta import Object
from control_plane.client import gvr
from node.runtime.interface import SandboxConfig
from tests.sim.cluster import workloads
from tests.sim.cluster.cluster import CLOCK_DRIFT
from tests.sim.cluster.history import Change, History
from tests.sim.cluster.nodes import CPUS, Runtime
from tests.sim.cluster.process import Process, elapsed_s

_PODS_OF_A_NODE = CPUS * 1000 // workloads.POD_MILLICORES


def phase(pod: Object | None) -> str:
    return meta.nested(pod or {}, "status", "phase", default="")


def is_terminal(pod: Object | None) -> bool:
    return phase(pod) in ("Succeeded", "Failed")


class Invariants:
    def __init__(
        self, history: History, runtimes: Mapping[str, Runtime], violate: Callable[[str, str], None]
    ) -> None:
        self._history, self._runtimes, self._violate = history, runtimes, violate
        self._rules = KubernetesRules()
        self._nodes: dict[str, str] = {}  # by the UID of a pod
        self._ran_once: set[str] = set()  # the pods of Jobs, which must not be restarted
        self._succeeded: Counter[str] = Counter()  # pods, by the UID of their owner
        self._checks = {
            "Pod": self._check_pod,
            "Job": self._check_job,
            "PersistentVolumeClaim": self._check_claim,
            "PersistentVolume": self._check_volume,
            "ResourceClaim": self._check_devices,
            "ConfigMap": self._check_dependent,
            "Secret": self._check_dependent,
        }

    def changed(self, kind: str, change: Change) -> None:
        if check := self._checks.get(kind):
            check(change.old, change.new)
        if kind in ("Pod", "Lease"):
            self._apply_shared_rules(kind, change)

    def container_started(self, node: str, pod: SandboxConfig) -> None:
        if self._nodes.get(pod.uid) != node:
            self._violate("a pod runs where it is bound", f"{pod.name} was started on {node}")
        if sum((each.namespace, each.name) == (pod.namespace, pod.name) for each in self._running()) > 1:
            self._violate("one pod of a name runs at a time", f"{pod.name} was started again on {node}")
        if len(self._runtimes[node].running_pods()) > _PODS_OF_A_NODE:
            self._violate("a node runs no more than it has room for", f"{pod.name} was started on {node}")
        if pod.uid in self._ran_once:
            self._violate("a Job's pod runs once", f"{pod.name} was started again")
        if pod.name.startswith("job-"):
            self._ran_once.add(pod.uid)

    def write_is_sent(self, sender: Process, request: str) -> None:
        """Check the sender of a write that needs leadership. The write may arrive later, as in Kubernetes."""
        lease = self._history.get(gvr.LEASES, f"kube-{sender.kind}", "kube-system") or {}
        if (holder := meta.nested(lease, "spec", "holderIdentity")) != sender.name:
            self._violate(
                "only the leader acts", f"{sender.name} sent {request} while {holder!r} had the lease"
            )

    def _apply_shared_rules(self, kind: str, change: Change) -> None:
        """Apply the rules by which `balsa chaos` checks bindings and elections."""
        verb = "DELETED" if change.new is None else "MODIFIED" if change.old else "ADDED"
        obj, at_s = change.new or change.old, elapsed_s()
        if kind == "Pod":
            self._rules.pod(verb, obj, at_s)
        else:  # a candidate with a fast clock sees the lease run out that much earlier
            self._rules.lease(
                verb, obj, at_s, at_s - CLOCK_DRIFT * obj["spec"].get("leaseDurationSeconds", 0)
            )
        for each in self._rules.findings.violations:
            self._violate(each.rule, each.text)

    def _running(self) -> list[SandboxConfig]:
        return [pod for runtime in self._runtimes.values() for pod in runtime.running_pods()]

    def _check_pod(self, old: Object | None, new: Object | None) -> None:
        uid, name = meta.uid_of(new or old), meta.name_of(new or old)
        if (new is None or is_terminal(new)) and any(each.uid == uid for each in self._running()):
            self._violate("a pod ends after its containers", f"{name} still runs")
        if new is None:
            return
        node = new["spec"].get("nodeName", "")
        if node and uid not in self._nodes:
            self._nodes[uid] = node
            self._check_room(name, node)
        if is_terminal(old) and phase(new) != phase(old):
            self._violate("a pod that has ended stays so", f"{name} went from {phase(old)} to {phase(new)}")
        if phase(new) == "Succeeded" != phase(old):
            self._succeeded[(meta.controller_of(new) or {}).get("uid", "")] += 1
        if old is None and name.startswith("stateful-set-"):
            claims = [
                meta.nested(each, "persistentVolumeClaim", "claimName") for each in new["spec"]["volumes"]
            ]
            if f"data-{name}" not in claims or new["spec"].get("hostname") != name:
                self._violate("a StatefulSet's pod has its identity", f"{name} has the claims {claims}")

    def _check_room(self, name: str, node: str) -> None:
        there = (each for each in self._history.list(gvr.PODS) if each["spec"].get("nodeName") == node)
        if (count := sum(not is_terminal(each) for each in there)) > _PODS_OF_A_NODE:
            self._violate("a node is given no more than it has room for", f"{name} is pod {count} of {node}")

    def _check_job(self, old: Object | None, new: Object | None) -> None:
        if old is None or new is None:
            return
        before, counted = (meta.nested(each, "status", "succeeded", default=0) for each in (old, new))
        if not before <= counted <= (truly := self._succeeded[meta.uid_of(new)]):
            what = f"{meta.name_of(new)} went from {before} to {counted} successes, and there were {truly}"
            self._violate("a Job counts each pod once", what)

    def _check_claim(self, old: Object | None, new: Object | None) -> None:
        name = meta.name_of(new or old)
        if new is None:
            if any(f"data-{each.name}" == name for each in self._running()):
                self._violate("a claim outlives its use", f"{name} was removed under a running pod")
            return
        before, volume = (meta.nested(each or {}, "spec", "volumeName") for each in (old, new))
        claims = self._history.list(gvr.PERSISTENT_VOLUME_CLAIMS)
        if before not in (None, volume):
            self._violate("a volume is bound once", f"{name} went from {before} to {volume}")
        if volume and sum(each["spec"].get("volumeName") == volume for each in claims) > 1:
            self._violate("a volume is bound once", f"{name} shares {volume}")

    def _check_volume(self, old: Object | None, new: Object | None) -> None:
        before, after = (meta.nested(each or {}, "spec", "claimRef", "uid") for each in (old, new))
        name, claims = meta.name_of(new or old), self._history.list(gvr.PERSISTENT_VOLUME_CLAIMS)
        if before and before != after and any(meta.uid_of(each) == before for each in claims):
            self._violate("a volume is bound once", f"{name} has left a claim that still exists")

    def _check_devices(self, _old: Object | None, _new: Object | None) -> None:
        given = Counter(
            (result["pool"], result["device"])
            for each in self._history.list(gvr.RESOURCE_CLAIMS)
            for result in meta.nested(each, "status", "allocation", "devices", "results", default=())
        )
        if twice := [device for device, count in given.items() if count > 1]:
            self._violate("a device is given out once", f"{twice} has several claims")

    def _check_dependent(self, old: Object | None, new: Object | None) -> None:
        for reference in meta.owner_references(old) if new is None else ():
            kind = gvr.SECRETS if reference["kind"] == "Secret" else gvr.CONFIGMAPS
            owner = self._history.get(kind, reference["name"], meta.namespace_of(old))
            if owner is not None and not meta.is_deleting(owner):
                self._violate("only garbage is collected", f"the owner of {meta.name_of(old)} exists")
