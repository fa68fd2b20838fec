"""Finds the databases that would lose their data with their pods. A fault that Balsa has chosen by itself
leaves them alone, unless the user has named them. The calls block, and raise ClusterError.

A pod counts as a database by its workload's kind or name, by its image, or by a port that it declares.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

from balsa_control_plane.api import meta
from balsa_control_plane.client.gvr import PODS
from balsa_launcher.client import ClusterClient
from balsa_tools.chaos import aim, empty_dirs
from balsa_tools.chaos.calls.directory import workload_of

# The images and the usual names of servers whose replicas do not share their data.
_NAMES = re.compile(
    r"db|database|cache|queue|broker|redis|valkey|memcached|postgres(ql)?|mysql|mariadb|mongo(db)?|rabbitmq"
    r"|nats|kafka|etcd|(elastic|open)search|minio|couchdb|influxdb|clickhouse|vault|consul|prometheus"
)
_PORTS = (
    1433,
    1521,
    2181,
    2379,
    3306,
    4222,
    5432,
    5672,
    5984,
    6379,
    7687,
    9042,
    9092,
    9200,
    11211,
    26257,
    27017,
)


def has_name_of_one(name: str, spec: meta.Object) -> bool:
    """Tell whether a workload's name, or an image in its pods' spec, is that of a database."""
    images = (container.get("image", "").rpartition("/")[2] for container in spec["containers"])
    names = (name.rpartition("-")[2], *(re.split("[:@]", image)[0] for image in images))
    return any(map(_NAMES.fullmatch, names))


def lost_by_restart(client: ClusterClient, pods: Iterable[meta.Object]) -> list[meta.Object]:
    """List the pods that keep their data in memory or in their containers' own files."""
    return [
        pod for pod in pods if _is_one(pod) and not _has_volume(pod) and not empty_dirs.filled(client, [pod])
    ]


def lost_with_nodes(client: ClusterClient, namespace: str, named: Collection[str]) -> dict[str, meta.Object]:
    """Map each node to a pod whose data would be lost with it. `named` workloads of `namespace` do not count."""
    return {
        pod["spec"]["nodeName"]: pod
        for pod in aim.listed(client, PODS, "")
        if meta.nested(pod, "status", "phase") == "Running"
        and not (meta.namespace_of(pod) == namespace and workload_of(pod) in named)
        and not _has_volume(pod)
        and (_is_one(pod) or empty_dirs.filled(client, [pod]))
    }


def reason(pod: meta.Object) -> str:
    """Say why a pod is left alone, and how to test it anyway."""
    return (
        f"{workload_of(pod)} may keep data outside a persistent volume. To test it anyway, name "
        f"namespace/{meta.namespace_of(pod)}, or pass the fault with --fault."
    )


def _is_one(pod: meta.Object) -> bool:
    kind, _, name = workload_of(pod).partition("/")
    ports = (port for container in pod["spec"]["containers"] for port in container.get("ports") or ())
    has_port = any(port.get("containerPort") in _PORTS for port in ports)
    return kind == "statefulset" or has_port or has_name_of_one(name, pod["spec"])


def _has_volume(pod: meta.Object) -> bool:
    mounts = (
        mount for container in pod["spec"]["containers"] for mount in container.get("volumeMounts") or ()
    )
    written = {mount["name"] for mount in mounts if not mount.get("readOnly")}
    return any(
        volume["name"] in written and volume.keys() & {"persistentVolumeClaim", "hostPath"}
        for volume in pod["spec"].get("volumes") or ()
    )
