"""What lies between a service and a program in its pods, when there are pods: their ports and NetworkPolicies.
Pure."""

from __future__ import annotations

from collections.abc import Sequence

from cluster.why.cause import Cause
from cluster.why.world import World
from control_plane.api import meta, selectors
from control_plane.client.types import Obj
from control_plane.controllers.service_backends import resolve_ports

INGRESS = "Ingress"


def closed(world: World, service: Obj, pods: Sequence[Obj]) -> Cause | None:
    """The first port of the service at which policies let nobody in; None: there is none."""
    for pod in pods:
        policies = _policies(world, pod)
        for port in resolve_ports(service, pod):
            if policies and not any(_opens(each, pod, port.protocol, port.port) for each in policies):
                names = ", ".join(f"networkpolicy/{meta.name_of(each)}" for each in policies)
                says = f"leads to port {port.port} of pod/{meta.name_of(pod)}, which nobody may reach"
                step = f"kubectl describe {names.split(', ')[0]}, and open port {port.port} to clients"
                fact = f"selected by {names}: none of them opens this port"
                return Cause(f"service/{meta.name_of(service)}", says, (fact,), do=(step,))
    return None


def facts(world: World, service: Obj, pods: Sequence[Obj]) -> tuple[str, ...]:
    """What may keep clients away, although there are endpoints."""
    policies = {meta.name_of(each): each for pod in pods for each in _policies(world, pod)}
    limits = [f"only clients that networkpolicy/{name} admits reach its pods" for name in sorted(policies)]
    return (*_undeclared(service, pods), *limits)


def _undeclared(service: Obj, pods: Sequence[Obj]) -> list[str]:
    """Declaring ports is optional, but who declares some has rarely forgotten the one that matters."""
    declared = {
        port["containerPort"]
        for pod in pods
        for container in pod["spec"].get("containers") or ()
        for port in container.get("ports") or ()
    }
    wanted = {port.port for pod in pods for port in resolve_ports(service, pod)}
    known = ", ".join(map(str, sorted(declared)))
    return [
        f"it sends to port {each}, while its pods declare {known}: does a program listen there?"
        for each in sorted(wanted - declared)
        if declared
    ]


def _policies(world: World, pod: Obj) -> list[Obj]:
    """Those that say who reaches the pod."""
    return [
        each
        for each in world.all("networkpolicies")
        if INGRESS in (each["spec"].get("policyTypes") or (INGRESS,))
        and selectors.from_label_selector(each["spec"].get("podSelector") or {}).matches(meta.labels(pod))
    ]


def _opens(policy: Obj, pod: Obj, protocol: str, number: int) -> bool:
    """To anybody at all."""
    for rule in policy["spec"].get("ingress") or ():
        ports = rule.get("ports")
        if not ports or any(_matches(each, pod, protocol, number) for each in ports):
            return True
    return False


def _matches(port: Obj, pod: Obj, protocol: str, number: int) -> bool:
    if port.get("protocol", "TCP") != protocol:
        return False
    wanted = port.get("port")
    if isinstance(wanted, str):
        offered = resolve_ports(
            {"spec": {"ports": [{"port": 0, "protocol": protocol, "targetPort": wanted}]}}, pod
        )
        return any(each.port == number for each in offered)
    return wanted is None or int(wanted) <= number <= int(port.get("endPort") or wanted)
