"""The objects that the simulated user creates."""

from __future__ import annotations

import random
from collections.abc import Iterator

from control_plane.api.meta import Object
from control_plane.client import gvr
from control_plane.client.gvr import GVR

MAX_REPLICAS = 3
POD_MILLICORES = 500
GUARDED, GUARDED_REPLICAS, MIN_AVAILABLE = "guarded", 3, 2
"""A deployment with a disruption budget, which the user only evicts from."""
LIMITED, QUOTA_PODS = "limited", 3
"""A namespace with a quota."""
DOOMED = "doomed"
"""A namespace that the user may delete."""
_DEVICES = 2  # of each node


def template(app: str, sleep_s: int | None = None) -> Object:
    container = {"name": "c", "image": "i:0", "resources": {"requests": {"cpu": f"{POD_MILLICORES}m"}}}
    spec = {
        "containers": [container],
        "terminationGracePeriodSeconds": 2,
        "automountServiceAccountToken": False,
    }
    if sleep_s is not None:
        container["command"], spec["restartPolicy"] = ["sleep", str(sleep_s)], "Never"
    return {"metadata": {"labels": {"app": app}}, "spec": spec}


def named(name: str, namespace: str = "", **fields) -> Object:
    return {"metadata": {"name": name, **({"namespace": namespace} if namespace else {})}, **fields}


def _workload(name: str, namespace: str, **spec) -> Object:
    selector = {"matchLabels": {"app": name}}
    return named(name, namespace, spec={"selector": selector, "template": template(name), **spec})


def deployment(name: str, rng: random.Random, namespace: str = "default") -> tuple[GVR, Object]:
    strategy = rng.choice(
        (
            {"type": "Recreate"},
            {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}},
            {"type": "RollingUpdate"},
        )
    )
    made = _workload(name, namespace, replicas=rng.randint(1, MAX_REPLICAS), strategy=strategy)
    made["spec"]["template"]["spec"]["automountServiceAccountToken"] = rng.random() < 0.3
    return gvr.DEPLOYMENTS, made


def with_devices(name: str, rng: random.Random) -> tuple[GVR, Object]:
    """Make a deployment whose pods have a device each: by a claim, or in place of a resource."""
    kind, made = deployment(name, rng)
    spec = made["spec"]["template"]["spec"]
    if rng.random() < 0.5:
        spec["resourceClaims"] = [{"name": "gpu", "resourceClaimTemplateName": "gpu"}]
    else:
        device, resources = (
            {"deviceclass.resource.kubernetes.io/gpu": "1"},
            spec["containers"][0]["resources"],
        )
        resources.update(requests=resources["requests"] | device, limits=device)
    return kind, made


def stateful_set(name: str, rng: random.Random) -> tuple[GVR, Object]:
    storage = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    made = _workload(
        name,
        "default",
        replicas=rng.randint(1, MAX_REPLICAS),
        serviceName=name,
        podManagementPolicy=rng.choice(("OrderedReady", "Parallel")),
        volumeClaimTemplates=[named("data", spec=storage)],
        persistentVolumeClaimRetentionPolicy={
            each: rng.choice(("Retain", "Delete")) for each in ("whenDeleted", "whenScaled")
        },
    )
    made["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] = [
        {"name": "data", "mountPath": "/data"}
    ]
    return gvr.STATEFUL_SETS, made


def daemon_set(name: str, rng: random.Random) -> tuple[GVR, Object]:
    return gvr.DAEMON_SETS, _workload(name, "default")


def job(name: str, rng: random.Random) -> tuple[GVR, Object]:
    spec = {
        "parallelism": rng.randint(1, 2),
        "completions": rng.randint(1, 3),
        "completionMode": rng.choice(("NonIndexed", "Indexed")),
        "backoffLimit": 100,
        "template": template(name, rng.randrange(4)),
    }
    return gvr.JOBS, named(name, "default", spec=spec)


def limited(name: str, rng: random.Random) -> tuple[GVR, Object]:
    """Make a ReplicaSet that wants more pods than the quota of its namespace allows."""
    return gvr.REPLICA_SETS, _workload(name, LIMITED, replicas=QUOTA_PODS + 2)


def doomed(name: str, rng: random.Random) -> tuple[GVR, Object]:
    return deployment(name, rng, DOOMED)


MAKERS = (deployment, with_devices, stateful_set, daemon_set, job, limited, doomed)


def furniture(nodes: list[str]) -> Iterator[tuple[GVR, Object]]:
    """Yield what every seed finds in the cluster."""
    yield gvr.NAMESPACES, named(LIMITED)
    yield gvr.NAMESPACES, named(DOOMED)
    yield gvr.RESOURCE_QUOTAS, named(LIMITED, LIMITED, spec={"hard": {"pods": str(QUOTA_PODS)}})
    yield gvr.DEPLOYMENTS, _workload(GUARDED, "default", replicas=GUARDED_REPLICAS)
    yield (
        gvr.SERVICES,
        named(GUARDED, "default", spec={"selector": {"app": GUARDED}, "ports": [{"port": 80}]}),
    )
    budget = {"minAvailable": MIN_AVAILABLE, "selector": {"matchLabels": {"app": GUARDED}}}
    yield gvr.POD_DISRUPTION_BUDGETS, named(GUARDED, "default", spec=budget)
    yield gvr.DEVICE_CLASSES, named("gpu", spec={})
    requests = [{"name": "gpu", "exactly": {"deviceClassName": "gpu"}}]
    yield (
        gvr.RESOURCE_CLAIM_TEMPLATES,
        named("gpu", "default", spec={"spec": {"devices": {"requests": requests}}}),
    )
    for node in nodes:
        pool = {"name": node, "generation": 1, "resourceSliceCount": 1}
        devices = [{"name": f"d{number}"} for number in range(_DEVICES)]
        spec = {"driver": "gpu.io", "nodeName": node, "pool": pool, "devices": devices}
        yield gvr.RESOURCE_SLICES, named(node, spec=spec)
