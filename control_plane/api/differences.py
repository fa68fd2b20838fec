"""Finds the differences from Kubernetes that show in an object itself. `register` declares them.

The API server answers with a `Warning` header. For any other difference, the component that meets it records a
Warning Event with `REASON`. `balsa why` shows both.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

from control_plane.api import feature_gates, meta
from control_plane.api.meta import Object
from control_plane.api.pod_templates import TEMPLATES
from control_plane.api.register.custom_resources import (
    DEFAULT_WITH_UNTYPED_FORMAT,
    DELETION_WITHOUT_CONVERSION,
)
from control_plane.api.register.difference import DifferenceWarning as DifferenceWarning
from control_plane.api.register.requests import (
    EMPTY_CLASS_PARAMETERS,
    EMPTY_IMMUTABLE_DATA,
    EMPTY_POD_CLAIMS,
    IMAGE_VOLUME_WITHOUT_REFERENCE,
    LOOPBACK_ENDPOINT,
    MISSPELLED_TYPE_KEY,
    NODE_WITHOUT_SWAP_CAPACITY,
    REVIVED_CONTAINER,
    SHARED_HEALTH_CHECK_PORT,
    TEMPLATE_GENERATION_NOT_A_NUMBER,
    TOLERATE_UNREADY_ANNOTATION,
    ZERO_DELETION_TIMESTAMP,
)
from control_plane.api.schema_extensions import INT_OR_STRING

REASON = "DiffersFromKubernetes"
TOLERATE_UNREADY = "service.alpha.kubernetes.io/tolerate-unready-endpoints"
_TEMPLATE_GENERATION = "deprecated.daemonset.template.generation"
_POD_RESOURCES = {name: (*path, "spec", "resources") for name, path in {"pods": (), **TEMPLATES}.items()}
_IMMUTABLE_MAPS = {"configmaps": "binaryData", "secrets": "data"}
_CONTAINER_LISTS = (
    ("containerStatuses", "containers"),
    ("initContainerStatuses", "initContainers"),
    ("ephemeralContainerStatuses", "ephemeralContainers"),
)


def in_service(service: Object) -> Iterator[DifferenceWarning]:
    publishes = meta.nested(service, "spec", "publishNotReadyAddresses")
    if meta.annotations(service).get(TOLERATE_UNREADY) == "true" and not publishes:
        yield TOLERATE_UNREADY_ANNOTATION.warning(annotation=TOLERATE_UNREADY)
    health_port = meta.nested(service, "spec", "healthCheckNodePort")
    if health_port and any(
        port.get("nodePort") == health_port for port in service["spec"].get("ports") or ()
    ):
        yield SHARED_HEALTH_CHECK_PORT.warning()


def in_endpoint(endpoint: Object) -> Iterator[DifferenceWarning]:
    """Check an address of an Endpoints object, or an endpoint of a slice.

    One that names its target passes, since pods have loopback addresses on a node without network namespaces.
    """
    if "targetRef" not in endpoint:
        addresses = endpoint.get("addresses") or [endpoint.get("ip", "")]
        if any(address.startswith("127.") or address == "::1" for address in addresses):
            yield LOOPBACK_ENDPOINT.warning()


def in_node(node: Object) -> Iterator[DifferenceWarning]:
    capacity = meta.nested(node, "status", "nodeInfo", "swap", "capacity")
    if capacity is not None and capacity <= 0:
        yield NODE_WITHOUT_SWAP_CAPACITY.warning()


def in_template(template: Object, old_template: Object) -> Iterator[DifferenceWarning]:
    if (
        _lacks_image_reference(template)
        and not _lacks_image_reference(old_template)
        and feature_gates.is_at_least(37)
    ):
        yield IMAGE_VOLUME_WITHOUT_REFERENCE.warning()


def _lacks_image_reference(template: Object) -> bool:
    volumes = meta.nested(template, "spec", "volumes") or ()
    return any("image" in volume and not volume["image"].get("reference") for volume in volumes)


def in_body(kind: str, given: Object, is_create: bool) -> Iterator[DifferenceWarning]:
    """Check the parts of a well-typed request body that are dropped or overwritten before validation."""
    if kind == "StorageClass" and not is_create and given.get("parameters") == {}:
        yield EMPTY_CLASS_PARAMETERS.warning()
    elif kind == "DaemonSet":
        generation = meta.nested(given, "metadata", "annotations", _TEMPLATE_GENERATION)
        if generation is not None and not re.fullmatch("[+-]?[0-9]+", generation):
            yield TEMPLATE_GENERATION_NOT_A_NUMBER.warning(annotation=_TEMPLATE_GENERATION)


def in_main_body(group_resource: str, given: Object, is_create: bool) -> Iterator[DifferenceWarning]:
    """Check the dropped parts of a well-typed body that matter only if the request names no subresource."""
    path = _POD_RESOURCES.get(group_resource)
    if path and meta.nested(given, *path, "claims") == [] and feature_gates.is_at_least(34):
        yield EMPTY_POD_CLAIMS.warning()
    if not is_create and (given.get("metadata") or {}).get("deletionTimestamp") == "0001-01-01T00:00:00Z":
        yield ZERO_DELETION_TIMESTAMP.warning()


def in_immutable(group_resource: str, given: Object, old: Object) -> Iterator[DifferenceWarning]:
    """Check an update of an immutable ConfigMap or Secret, before decoding drops its empty maps."""
    key = _IMMUTABLE_MAPS.get(group_resource)
    if key and given.get(key) == {} and not old.get(key):
        yield EMPTY_IMMUTABLE_DATA.warning(key=key)


def in_type_keys(given: Object, decoded: Object) -> Iterator[DifferenceWarning]:
    """Check a JSON body for keys such as `Kind`. Go finds the type by the last key that matches in any case."""
    spellings = {key.lower(): key for key in given}
    for field in ("apiVersion", "kind"):
        key = spellings.get(field.lower(), field)
        if key != field and given[key] not in (None, "", decoded[field]):
            yield MISSPELLED_TYPE_KEY.warning(key=key, field=field)


def in_pod_status(pod: Object, old: Object) -> Iterator[DifferenceWarning]:
    """Check that no container leaves the state `terminated` unless it may be restarted."""
    old_status = old.get("status") or {}
    for status_key, spec_key in _CONTAINER_LISTS:
        for before in old_status.get(status_key) or ():
            if (ended := (before.get("state") or {}).get("terminated")) is None:
                continue
            name = before.get("name", "")
            is_revived = any(
                after.get("name") == name and "terminated" not in (after.get("state") or {})
                for after in meta.nested(pod, "status", status_key) or ()
            )
            if is_revived and not may_restart(old["spec"], spec_key, name, ended.get("exitCode", 0)):
                yield REVIVED_CONTAINER.warning(name=name)


def may_restart(spec: Object, spec_key: str, name: str, exit_code: int) -> bool:
    """Tell whether Kubernetes lets a container of the list `spec_key` leave the state `terminated`."""
    if spec_key == "ephemeralContainers":
        return False
    if any(
        rule.get("action") == "RestartAllContainers"
        for container in (*(spec.get("initContainers") or ()), *spec["containers"])
        for rule in container.get("restartPolicyRules") or ()
    ):
        return True
    container = next((listed for listed in spec.get(spec_key) or () if listed["name"] == name), None)
    if container is None:
        return False
    for rule in container.get("restartPolicyRules") or ():
        codes = rule["exitCodes"]
        if (exit_code in (codes.get("values") or ())) == (codes["operator"] == "In"):
            return True
    policy: str = container.get("restartPolicy") or spec.get("restartPolicy", "Always")
    return policy == "Always" or (policy == "OnFailure" and exit_code != 0)


def in_defaults(schema: Object) -> Iterator[DifferenceWarning]:
    """Check the defaults in a schema of a CustomResourceDefinition."""
    if _fails_untyped_format(schema.get("default"), schema):
        yield DEFAULT_WITH_UNTYPED_FORMAT.warning()
    for child in (schema.get("items"), *(schema.get("properties") or {}).values()):
        if isinstance(child, dict):
            yield from in_defaults(child)


def _fails_untyped_format(value: Any, schema: Object) -> bool:
    """Tell whether a value must pass a format that has no type. In Kubernetes, only strings and lists do."""
    if value is None or isinstance(value, str):
        return False
    if isinstance(value, list):
        parts = [(item, schema.get("items") or {}) for item in value]
    elif schema.get("format") and not schema.get("type") and not schema.get(INT_OR_STRING):
        return True
    else:
        properties = (schema.get("properties") or {}) if isinstance(value, dict) else {}
        parts = [(value.get(name), child) for name, child in properties.items()]
    parts += [(value, branch) for branch in schema.get("allOf") or ()]
    return any(_fails_untyped_format(*part) for part in parts) or any(
        all(_fails_untyped_format(value, branch) for branch in schema[junctor])
        for junctor in ("anyOf", "oneOf")
        if schema.get(junctor)
    )


def in_deleted_definition(definition: Object) -> Iterator[DifferenceWarning]:
    has_webhook = meta.nested(definition, "spec", "conversion", "strategy") == "Webhook"
    if has_webhook and len(meta.nested(definition, "status", "storedVersions") or ()) > 1:
        yield DELETION_WITHOUT_CONVERSION.warning()
