"""The GET endpoints for version, health and metrics, under etcd's paths and names."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from urllib.parse import parse_qs

import orjson

from balsa_store.api.http.server import Response
from balsa_store.api.metrics import Metrics
from balsa_store.mvcc.errors import RequestError
from balsa_store.mvcc.messages import RangeRequest
from balsa_store.service.service import VERSION, StoreService

Probe = Callable[[bytes], Awaitable[Response]]  # the argument is the URL's query

HEALTH_KEY = b"health"


class Probes:
    def __init__(self, service: StoreService, metrics: Metrics) -> None:
        self._service = service
        self._metrics = metrics
        self._probes: dict[bytes, Probe] = {
            b"/version": self._version,
            b"/health": self._health,
            b"/livez": self._live,
            b"/healthz": self._live,
            b"/readyz": self._ready,
            b"/metrics": self._show_metrics,
        }

    def find(self, path: bytes) -> Probe | None:
        return self._probes.get(path)

    async def _version(self, _: bytes) -> Response:
        body = {"etcdserver": VERSION, "etcdcluster": VERSION, "storage": VERSION}
        return Response(200, orjson.dumps(body))

    async def _health(self, query: bytes) -> Response:
        """Answer etcd's /health, which is false under an alarm, without a leader, or when a read finds no quorum.
        `exclude=ALARM` passes over an alarm; `serializable=true` asks this member alone, as a liveness probe does.
        """
        asked = parse_qs(query.decode("latin-1"))
        reason = await self._unhealthy(set(asked.get("exclude", ())), asked.get("serializable") == ["true"])
        self._service.counters.health_failures += bool(reason)
        self._service.counters.health_successes += not reason
        body = {"health": "true" if not reason else "false", "reason": reason or ""}
        return Response(200 if not reason else 503, orjson.dumps(body))

    async def _unhealthy(self, excluded: set[str], serializable: bool) -> str | None:
        if alarms := {str(kind) for _, kind in self._service.machine.alarms} - excluded:
            return "ALARM " + ",".join(sorted(alarms))
        return await self._unreadable(serializable)

    async def _unreadable(self, serializable: bool = False) -> str | None:
        try:
            if not serializable:
                self._service.require_leader()
            request = RangeRequest(HEALTH_KEY, count_only=True, serializable=serializable)
            await self._service.as_member().range(request)
        except RequestError as error:
            return f"RANGE ERROR:{error}"
        return None

    async def _live(self, _: bytes) -> Response:
        return Response(200, b"ok\n", "text/plain")

    async def _ready(self, query: bytes) -> Response:
        """Report the member as ready if a linearizable read succeeds. That works under NOSPACE, but not under
        CORRUPT.
        """
        reason = await self._unreadable()
        return Response(503, f"{reason}\n".encode(), "text/plain") if reason else await self._live(query)

    async def _show_metrics(self, _: bytes) -> Response:
        return Response(200, self._metrics.render(), "text/plain; version=0.0.4; charset=utf-8")
