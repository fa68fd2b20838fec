"""Adds evidence to an explanation of `balsa why`, and says what a healthy one has not checked."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from cluster.client import ClusterClient
from cluster.evidence.gather import Witness
from cluster.why import fetch, ingresses, render, services, target, workloads
from cluster.why.cause import Cause
from cluster.why.world import CannotSee, World
from control_plane.api import meta
from control_plane.api.meta import Object
from control_plane.api.selectors import selects

_MAX_PROBLEMS = 8  # of a namespace get evidence
_MAX_NAMESPACES = 32  # that seem healthy have their logs read
_NOISY, _HAS_PROBLEMS = "keeps logging an error", "is active, and some objects in it have problems"
_OF_PROGRAMS = (
    "whether the programs do their work and answer correctly; statuses, probes and ports were looked at"
)
_OF_OTHERS = "anything that its status and its events do not show"


def with_evidence(client: ClusterClient, world: World, cause: Cause) -> Cause:
    """Return the explanation with the evidence about each failing object, and with its logs masked."""
    if not world.namespace:
        return _of_cluster(client, world, cause)
    witness = Witness(client, world.namespace, world)
    cause = _masked(witness, _doubted(witness, world, cause))
    if cause.healthy:
        return replace(
            cause, evidence=tuple(witness.of_health(_pods_of(world, cause.about), render.text(cause)))
        )
    printed, seen = render.text(cause), set[str]()

    def added(problem: Cause) -> Cause:
        pods = [each for each in _suspects(world, problem) if meta.uid_of(each) not in seen]
        seen.update(map(meta.uid_of, pods))
        return replace(problem, evidence=tuple(witness.of_failure(pods, printed))) if pods else problem

    if not cause.about.startswith("namespace/"):
        return added(cause)
    return replace(
        cause, because=(*map(added, cause.because[:_MAX_PROBLEMS]), *cause.because[_MAX_PROBLEMS:])
    )


def _of_cluster(client: ClusterClient, world: World, cause: Cause) -> Cause:
    """Add evidence to the namespaces that fail, and add those whose pods keep logging errors."""
    worlds = {f"namespace/{each.namespace}": each for each in fetch.by_namespace(world)}
    because = [
        with_evidence(client, worlds.pop(it.about), it) if it.about in worlds else it for it in cause.because
    ]
    if cause.about != "the cluster":
        return replace(cause, because=tuple(because))
    inhabited = [(about, each) for about, each in worlds.items() if _pods_of(each, about)]
    for about, each in inhabited[:_MAX_NAMESPACES]:
        if Witness(client, each.namespace).lasting_errors(_pods_of(each, about)):
            because.append(with_evidence(client, each, Cause(about, _HAS_PROBLEMS)))
    return replace(cause, says="has problems", because=tuple(because), healthy=False) if because else cause


def _doubted(witness: Witness, world: World, cause: Cause) -> Cause:
    """Withdraw a healthy verdict if a pod keeps logging an error, or if no Service of a workload reaches it."""
    is_namespace, pods = cause.about.startswith("namespace/"), _pods_of(world, cause.about)
    if not cause.healthy and not is_namespace:
        return cause
    noisy = tuple(
        Cause(f"pod/{it.line.pod}", f"is ready, but {_NOISY}") for it in witness.lasting_errors(pods)
    )
    if is_namespace:
        says = _HAS_PROBLEMS if cause.healthy else cause.says
        return replace(cause, says=says, because=cause.because + noisy, healthy=False) if noisy else cause
    if broken := _unreachable(world, cause.about, pods):
        return replace(
            cause, says=f"{cause.says}, but its Service has a problem", because=broken, healthy=False
        )
    who = "it" if cause.about.startswith("pod/") or not noisy else noisy[0].about
    return replace(cause, says=f"{cause.says}, but {who} {_NOISY}", healthy=False) if noisy else cause


def _unreachable(world: World, about: str, pods: list[Object]) -> tuple[Cause, ...]:
    """Explain the Services of a workload, if all of them fail."""
    if not about.startswith(("deployment/", "statefulset/", "daemonset/")):
        return ()
    try:
        own = (it for it in world.all("services") if any(selects(it, pod) for pod in pods))
        found = tuple(services.explain(world, each) for each in own)
    except CannotSee:
        return ()
    return () if any(each.healthy for each in found) else found


def not_checked(cause: Cause) -> str:
    """Say what a healthy verdict leaves open, or return "" for any other."""
    if not cause.healthy:
        return ""
    if cause.about == "the store":
        return "whether its answers are consistent"
    resource = target.resource_of(cause.about.partition("/")[0])
    has_programs = cause.about == "the cluster" or resource not in ("", "nodes", "persistentvolumeclaims")
    return _OF_PROGRAMS if has_programs else _OF_OTHERS


def _masked(witness: Witness, cause: Cause) -> Cause:
    """Mask the logs, and the facts that quote a program: its last words, and the output of its probes."""
    facts = (witness.masked(it) if "exit code" in it or "probe failed" in it else it for it in cause.facts)
    because = (_masked(witness, each) for each in cause.because)
    return replace(
        cause, facts=tuple(facts), log=tuple(map(witness.masked, cause.log)), because=tuple(because)
    )


def _suspects(world: World, cause: Cause) -> list[Object]:
    """List the pods of the deepest causes that have any."""
    return [pod for each in cause.because for pod in _suspects(world, each)] or _pods_of(world, cause.about)


def _pods_of(world: World, about: str) -> list[Object]:
    kind, _, name = about.partition("/")
    try:
        obj = world.get(resource := target.resource_of(kind), name)
        return list(_pods_behind(world, resource, obj)) if obj else []
    except CannotSee:
        return []


def _pods_behind(world: World, resource: str, obj: Object) -> Iterator[Object]:
    if resource == "pods":
        yield obj
    elif resource == "namespaces":
        yield from world.all("pods")
    elif resource == "services":
        yield from services.well_pods(world, obj)
    elif resource == "ingresses":
        yield from (pod for each in ingresses.backends(world, obj) for pod in services.well_pods(world, each))
    else:
        yield from workloads.all_pods(world, obj)
