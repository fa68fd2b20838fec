"""Repeats a write's warnings about differences from Kubernetes as Events of its object, which `balsa why` shows.

An Event's name follows from the object and the warning, so all servers together record it once until it expires.
Nothing is retried: the client has got the header, and its next such write records the Event.
"""

from __future__ import annotations

import asyncio
import contextvars
import hashlib
from collections.abc import Iterable

from component_base.program import logs
from control_plane.api import differences, meta
from control_plane.api.errors import StatusError
from control_plane.api.meta import Object
from control_plane.api.registry import Resource
from control_plane.apiserver.core import Core
from control_plane.apiserver.system_storage import MANAGER, SystemStorage
from store.client.errors import StoreError

_MAX_WRITES = 64
_MAX_MESSAGE_CHARS = 1024

_log = logs.get("apiserver")


class DifferenceEvents:
    def __init__(self, core: Core) -> None:
        self._core = core
        self._writes: set[asyncio.Task[None]] = set()

    def record(self, resource: Resource, obj: Object, warnings: Iterable[str]) -> None:
        """Record the differences among the warnings in the background, or drop them if too many writes wait."""
        for warning in warnings:
            if not isinstance(warning, differences.DifferenceWarning):
                continue
            if len(self._writes) >= _MAX_WRITES:
                return
            event = _event(resource, obj, warning.event_message, self._core.clock())
            # The write must not inherit the request's author or fencing token.
            task = asyncio.create_task(self._write(event), context=contextvars.Context())
            self._writes.add(task)
            task.add_done_callback(self._writes.discard)

    async def _write(self, event: Object) -> None:
        storage = SystemStorage(self._core)
        try:
            namespace = await storage.get("", "namespaces", "", meta.namespace_of(event))
            if namespace is not None and not meta.is_deleting(namespace):
                await storage.ensure(event)
        except (StatusError, StoreError) as error:
            _log.info("event not written", reason=differences.REASON, error=error)


def _event(resource: Resource, obj: Object, message: str, now_s: float) -> Object:
    involved = {
        "kind": resource.kind,
        "namespace": meta.namespace_of(obj),
        "name": meta.name_of(obj),
        "uid": meta.uid_of(obj),
        "apiVersion": resource.api_version,
    }
    digest = hashlib.sha256(f"{involved} {message!r}".encode()).hexdigest()[:16]
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {
            "name": f"{resource.resource}.{digest}",
            "namespace": involved["namespace"] or "default",
        },
        "involvedObject": {key: value for key, value in involved.items() if value},
        "reason": differences.REASON,
        "message": message[:_MAX_MESSAGE_CHARS],
        "type": "Warning",
        "count": 1,
        "firstTimestamp": meta.rfc3339(now_s),
        "lastTimestamp": meta.rfc3339(now_s),
        "source": {"component": MANAGER},
        "reportingComponent": MANAGER,
    }
