"""What the cluster must have become some time after the last fault."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from control_plane.api import meta
from control_plane.api.meta import Object
from control_plane.client import gvr
from tests.sim.cluster.history import History
from tests.sim.cluster.invariants import is_terminal
from tests.sim.cluster.nodes import Runtime
from tests.sim.cluster.workloads import GUARDED, LIMITED, QUOTA_PODS


def unfinished(history: History, runtimes: Mapping[str, Runtime]) -> Iterator[str]:
    """Yield what is not yet as the specifications say."""
    pods = [each for each in history.list(gvr.PODS) if not is_terminal(each)]
    yield from _leftovers(history)
    yield from _nodes(history, pods, runtimes)
    yield from _workloads(history, pods)
    yield from _jobs(history)
    yield from _quota(history, pods)
    yield from _claims(history, pods)
    yield from _endpoints(history, pods)


def _leftovers(history: History) -> Iterator[str]:
    objects = history.everything()
    uids = {meta.uid_of(each) for each in objects}
    for each in objects:
        if meta.is_deleting(each):
            yield f"{_title(each)} is still being deleted"
        if any(owner["uid"] not in uids for owner in meta.owner_references(each)):
            yield f"{_title(each)} has outlived its owner"
        if each["kind"] == "PersistentVolume" and each["spec"]["claimRef"]["uid"] not in uids:
            yield f"{_title(each)} has outlived its claim"
        if each["kind"] == "Pod" and history.get(gvr.NAMESPACES, meta.namespace_of(each)) is None:
            yield f"{_title(each)} has outlived its namespace"


def _nodes(history: History, pods: list[Object], runtimes: Mapping[str, Runtime]) -> Iterator[str]:
    for name, runtime in runtimes.items():
        node = history.get(gvr.NODES, name) or {}
        if not meta.condition_is_true(node, "Ready") or node["spec"].get("taints"):
            yield f"{name} is not ready, or tainted"
        bound = sorted(meta.name_of(each) for each in pods if each["spec"].get("nodeName") == name)
        if (running := sorted(each.name for each in runtime.running_pods())) != bound:
            yield f"{name} runs {running}, and has the pods {bound}"
    for each in pods:
        if not meta.condition_is_true(each, "Ready"):
            yield f"{_title(each)} is not ready: {each.get('status', {}).get('conditions')}"


def _workloads(history: History, pods: list[Object]) -> Iterator[str]:
    for kind in (gvr.DEPLOYMENTS, gvr.STATEFUL_SETS, gvr.DAEMON_SETS):
        for each in history.list(kind):
            name, status = meta.name_of(each), each.get("status") or {}
            wanted = each["spec"].get("replicas", len(history.list(gvr.NODES)))
            owned = [pod for pod in pods if meta.labels(pod)["app"] == name]
            image = _image(each["spec"]["template"])
            if [_image(pod) for pod in owned] != [image] * wanted:
                yield f"{_title(each)} wants {wanted} pods of {image}, and has {[_image(pod) for pod in owned]}"
            if status.get("availableReplicas", status.get("numberAvailable", 0)) != wanted:
                yield f"{_title(each)} wants {wanted} pods, and has the status {status}"
            names = sorted(map(meta.name_of, owned))
            if kind == gvr.STATEFUL_SETS and names != [f"{name}-{number}" for number in range(wanted)]:
                yield f"{_title(each)} has the pods {names}"
            if kind == gvr.DAEMON_SETS and len({pod["spec"].get("nodeName") for pod in owned}) != wanted:
                yield f"{_title(each)} is not on every node"


def _jobs(history: History) -> Iterator[str]:
    for each in history.list(gvr.JOBS):
        succeeded, wanted = meta.nested(each, "status", "succeeded", default=0), each["spec"]["completions"]
        if each["spec"]["completionMode"] != "Indexed":
            succeeded = min(succeeded, wanted)  # a creation whose answer was lost makes one pod more
        if not meta.condition_is_true(each, "Complete") or succeeded != wanted:
            yield f"{_title(each)} wants {wanted} successes, and has the status {each.get('status')}"


def _quota(history: History, pods: list[Object]) -> Iterator[str]:
    count = sum(meta.namespace_of(each) == LIMITED for each in pods)
    sets = (each for each in history.list(gvr.REPLICA_SETS) if meta.namespace_of(each) == LIMITED)
    wanted = sum(each["spec"]["replicas"] for each in sets)
    used = meta.nested(history.get(gvr.RESOURCE_QUOTAS, LIMITED, LIMITED) or {}, "status", "used", "pods")
    if not min(wanted, QUOTA_PODS) <= count <= wanted or used != str(count):
        yield f"the namespace {LIMITED} wants {wanted} pods and has {count}, and its quota counts {used}"


def _claims(history: History, pods: list[Object]) -> Iterator[str]:
    uids = {meta.uid_of(each) for each in pods}
    for each in history.list(gvr.RESOURCE_CLAIMS):
        owner = (meta.controller_of(each) or {}).get("uid")
        users = [user["uid"] for user in meta.nested(each, "status", "reservedFor", default=())]
        if users != ([owner] if owner in uids else []):
            yield f"{_title(each)} belongs to {owner}, and is used by {users}"


def _endpoints(history: History, pods: list[Object]) -> Iterator[str]:
    wanted = sorted(meta.name_of(each) for each in pods if meta.labels(each)["app"] == GUARDED)
    served = {
        endpoint["targetRef"]["name"]
        for each in history.list(gvr.ENDPOINT_SLICES)
        if meta.labels(each).get("kubernetes.io/service-name") == GUARDED
        for endpoint in each.get("endpoints") or ()
        if endpoint["conditions"]["ready"]
    }
    if sorted(served) != wanted:
        yield f"the Service {GUARDED} has the endpoints {sorted(served)}, and the pods {wanted}"


def _image(pod: Object) -> str:
    return pod["spec"]["containers"][0]["image"]


def _title(obj: Object) -> str:
    return f"{obj['kind']} {meta.name_of(obj)}"
