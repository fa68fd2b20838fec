"""Older releases of Kubernetes that a server can pass for, with `--emulated-version`.

Clients learn the release from `/version`, and its kinds from discovery, so these two follow it. The paths of newer
kinds stay, since the cluster's own loops use them; so do newer fields."""

from __future__ import annotations

from collections.abc import Mapping

from control_plane.api import version
from control_plane.api.registry import Registry, Resource

NEWEST = version.MINOR
MINORS = {f"1.{minor}": minor for minor in range(30, NEWEST + 1)}

_STABLE_SINCE: Mapping[str, int] = {
    "ipaddresses": 33,
    "servicecidrs": 33,
    "deviceclasses": 34,
    "resourceclaims": 34,
    "resourceclaimtemplates": 34,
    "resourceslices": 34,
    "volumeattributesclasses": 34,
    "mutatingadmissionpolicies": 36,
    "mutatingadmissionpolicybindings": 36,
}


def known_to(minor: int, registry: Registry) -> Registry:
    """The resources that Kubernetes 1.`minor` would list."""
    if minor == NEWEST:
        return registry
    return Registry([each for each in registry if _since(each) <= minor])


def _since(resource: Resource) -> int:
    return 0 if resource.custom or resource.version != "v1" else _STABLE_SINCE.get(resource.resource, 0)
