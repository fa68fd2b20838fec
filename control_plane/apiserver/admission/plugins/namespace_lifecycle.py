"""NamespaceLifecycle: rejects writes in a missing namespace and new objects in a terminating one, and protects
three system namespaces from deletion.
"""

from __future__ import annotations

from control_plane.api import errors
from control_plane.api.meta import Object
from control_plane.apiserver.admission.interface import AdmissionRequest, Operation
from control_plane.apiserver.admission.plugin import Dependencies, Plugin, forbidden

IMMORTAL = frozenset({"default", "kube-system", "kube-public"})
TERMINATING_CAUSE = "NamespaceTerminating"


class NamespaceLifecycle(Plugin):
    name = "NamespaceLifecycle"

    def __init__(self, dependencies: Dependencies) -> None:
        self._reader = dependencies.reader

    async def mutate(self, request: AdmissionRequest) -> None:
        if (request.group, request.resource) == ("", "namespaces"):
            if request.operation is Operation.DELETE and request.name in IMMORTAL:
                raise errors.forbidden("", "namespaces", request.name, "this namespace may not be deleted")
            return
        if not request.namespace or request.operation not in (Operation.CREATE, Operation.UPDATE):
            return
        if (request.group, request.resource) == ("authorization.k8s.io", "localsubjectaccessreviews"):
            return  # An error would reveal which namespaces exist.
        namespace = await self._namespace(request.namespace)
        if request.operation is Operation.UPDATE:
            return  # Only new objects need a living namespace.
        if (namespace.get("status") or {}).get("phase") == "Terminating" or (
            namespace["metadata"].get("deletionTimestamp")
        ):
            raise _terminating_error(request)

    async def _namespace(self, name: str) -> Object:
        """Get a namespace from the cache, or from the store if it is too new to be cached.

        One that has just begun to terminate may still look active; the namespace controller deletes what slips in.
        """
        namespace = self._reader.get("", "namespaces", "", name)
        if namespace is None:
            namespace = await self._reader.get_live("", "namespaces", "", name)
        if namespace is None:
            raise errors.not_found("", "namespaces", name)
        return namespace


def _terminating_error(request: AdmissionRequest) -> errors.StatusError:
    namespace = request.namespace
    error = forbidden(
        request, f"unable to create new content in namespace {namespace} because it is being terminated"
    )
    cause = {
        "reason": TERMINATING_CAUSE,
        "message": f"namespace {namespace} is being terminated",
        "field": "metadata.namespace",
    }
    details = {**(error.details or {}), "causes": [cause]}
    return errors.StatusError(error.code, error.reason, error.message, details)
