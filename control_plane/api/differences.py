"""Warns where Balsa still does something that an earlier release did, and that Kubernetes does not.

A difference that shows in the object itself is listed here, and gets a `Warning` header. For any other, the component
that meets it records a Warning Event with `REASON`. `balsa why` shows both.
"""

from __future__ import annotations

from collections.abc import Iterator

from control_plane.api import meta
from control_plane.api.meta import Object

REASON = "DiffersFromKubernetes"
TOLERATE_UNREADY = "service.alpha.kubernetes.io/tolerate-unready-endpoints"


def in_service(service: Object) -> Iterator[str]:
    publishes = meta.nested(service, "spec", "publishNotReadyAddresses")
    if meta.annotations(service).get(TOLERATE_UNREADY) == "true" and not publishes:
        yield f"Kubernetes ignores the annotation {TOLERATE_UNREADY}; set spec.publishNotReadyAddresses instead"
    health_port = meta.nested(service, "spec", "healthCheckNodePort")
    if health_port and any(
        port.get("nodePort") == health_port for port in service["spec"].get("ports") or ()
    ):
        yield "Kubernetes refuses a spec.healthCheckNodePort that is also the nodePort of a port"
