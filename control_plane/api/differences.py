"""Warns where Balsa still does something that an earlier release did, and that Kubernetes does not.

A difference that shows in the object itself is listed here, and gets a `Warning` header. For any other, the component
that meets it records a Warning Event with `REASON`. `balsa why` shows both.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from control_plane.api import feature_gates, meta
from control_plane.api.meta import Object

REASON = "DiffersFromKubernetes"
TOLERATE_UNREADY = "service.alpha.kubernetes.io/tolerate-unready-endpoints"
_TEMPLATE_GENERATION = "deprecated.daemonset.template.generation"
_LOOPBACK = "Kubernetes refuses an endpoint in the loopback range (127.0.0.0/8, ::1/128)"


def in_service(service: Object) -> Iterator[str]:
    publishes = meta.nested(service, "spec", "publishNotReadyAddresses")
    if meta.annotations(service).get(TOLERATE_UNREADY) == "true" and not publishes:
        yield f"Kubernetes ignores the annotation {TOLERATE_UNREADY}; set spec.publishNotReadyAddresses instead"
    health_port = meta.nested(service, "spec", "healthCheckNodePort")
    if health_port and any(
        port.get("nodePort") == health_port for port in service["spec"].get("ports") or ()
    ):
        yield "Kubernetes refuses a spec.healthCheckNodePort that is also the nodePort of a port"


def in_endpoint(endpoint: Object) -> Iterator[str]:
    """Check an address of an Endpoints object, or an endpoint of a slice.

    One that names its target passes, since pods have loopback addresses on a node without network namespaces.
    """
    if "targetRef" not in endpoint:
        addresses = endpoint.get("addresses") or [endpoint.get("ip", "")]
        if any(address.startswith("127.") or address == "::1" for address in addresses):
            yield _LOOPBACK


def in_node(node: Object) -> Iterator[str]:
    capacity = meta.nested(node, "status", "nodeInfo", "swap", "capacity")
    if capacity is not None and capacity <= 0:
        yield "Kubernetes refuses to update a node whose status.nodeInfo.swap.capacity is not positive"


def in_template(template: Object, old_template: Object) -> Iterator[str]:
    if (
        _lacks_image_reference(template)
        and not _lacks_image_reference(old_template)
        and feature_gates.is_at_least(37)
    ):
        yield "Kubernetes refuses a pod template whose image volume has no reference"


def _lacks_image_reference(template: Object) -> bool:
    volumes = meta.nested(template, "spec", "volumes") or ()
    return any("image" in volume and not volume["image"].get("reference") for volume in volumes)


def in_body(kind: str, given: Object, is_create: bool) -> Iterator[str]:
    """Check the parts of a well-typed request body that are dropped or overwritten before validation."""
    if kind == "StorageClass" and not is_create and given.get("parameters") == {}:
        yield "Kubernetes refuses `parameters: {}` in an update of a StorageClass; leave the field out"
    elif kind == "DaemonSet":
        generation = meta.nested(given, "metadata", "annotations", _TEMPLATE_GENERATION)
        if generation is not None and not re.fullmatch("[+-]?[0-9]+", generation):
            yield f"Kubernetes refuses an annotation {_TEMPLATE_GENERATION} that is not a number"


def in_deleted_definition(definition: Object) -> Iterator[str]:
    has_webhook = meta.nested(definition, "spec", "conversion", "strategy") == "Webhook"
    if has_webhook and len(meta.nested(definition, "status", "storedVersions") or ()) > 1:
        yield "Kubernetes needs the conversion webhook to delete objects that are stored in an earlier version"
