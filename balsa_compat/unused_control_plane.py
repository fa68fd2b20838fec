"""Released functions and methods of the control plane that nothing calls any more."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Protocol

from control_plane.api import errors, meta, protobuf, selectors, strategy
from control_plane.apiserver import codecs, conversion, negotiation
from control_plane.apiserver.admission import priority_classes
from control_plane.apiserver.handlers import respond
from control_plane.apiserver.handlers.list import Page, list_kind
from control_plane.apiserver.messages import JSON, PROTOBUF
from control_plane.client import causes

if TYPE_CHECKING:
    from control_plane.api.meta import Object
    from control_plane.api.pod_resources import Resources
    from control_plane.api.registry import Registry
    from control_plane.apiserver.core import Context
    from control_plane.client.streams.channels import Codec
    from control_plane.client.throttle import TokenBucket


def field_matcher(resource: Any, selector: Any) -> Any:
    return lambda obj: selector.matches(strategy.field_values(resource, obj))


def is_unauthorized(error: BaseException) -> bool:
    return errors._has_reason(error, "Unauthorized")


def is_timeout(error: BaseException) -> bool:
    return errors._has_reason(error, "Timeout", "ServerTimeout")


def is_too_many_requests(error: BaseException) -> bool:
    return isinstance(error, errors.StatusError) and (
        error.code == 429 or errors._has_reason(error, "TooManyRequests")
    )


def is_service_unavailable(error: BaseException) -> bool:
    return errors._has_reason(error, "ServiceUnavailable")


def now_rfc3339_micro() -> str:
    return meta.rfc3339_micro(time.time())


def concerned(quota_names: Iterable[str], object_usage: Resources) -> set[str]:
    return set(quota_names) & object_usage.keys()


def to_request_version(ctx: Context, stored: dict[str, Any]) -> dict[str, Any]:
    return conversion.to_version(stored, ctx.resource)


def split_item(text: str) -> tuple[str, str]:
    namespace, _, name = text.rpartition("/")
    return namespace, name


def by_kind(self: Registry, group: str, version: str, kind: str) -> Any:
    return self._by_kind.get((group, version, kind))


def encode_close(self: Codec, channel: int) -> bytes:
    assert self.can_close
    return bytes([255, channel])


def try_take(self: TokenBucket) -> bool:
    self._refill()
    if self._tokens < 1.0:
        return False
    self._tokens -= 1.0
    return True


graceful = property(lambda strategy: strategy.hooks.grace is not None)
shutting_down = property(lambda queue: queue._shut_down)


def raw_list(ctx: Context, page: Page) -> bytes:
    head = {"kind": list_kind(ctx), "apiVersion": ctx.resource.api_version, "metadata": page.metadata()}
    return b"".join(codecs.json_list(head, page.raws, ctx.resource.custom))


def is_plain(ctx: Context, target: negotiation.Target) -> bool:
    return target.media_type == JSON and respond.cache_codec(ctx, target) is not None


def is_plain_protobuf(ctx: Context, target: negotiation.Target) -> bool:
    return target.media_type == PROTOBUF and respond.cache_codec(ctx, target) is not None


def prefers_protobuf(header: str) -> bool:
    return negotiation.preferred(header).media_type == PROTOBUF


def encode_list(head: dict[str, Any], messages: Sequence[bytes]) -> bytes:
    return b"".join(protobuf.list_parts(head, messages))


def affected_services(services: Iterable[Object], *states: Object) -> list[Object]:
    """The services that select the pod in any of its states."""
    from control_plane.controllers.service_backends import selects

    return [
        service
        for service in services
        if selects(service)
        and any(selectors.from_set(service["spec"]["selector"]).matches(meta.labels(pod)) for pod in states)
    ]


def create_merge_patch(source: dict[str, Any], target: dict[str, Any]) -> dict[str, Any]:
    """The smallest merge patch that turns source into target.

    Merge patch cannot express a null value, so a target that holds nulls in objects has no patch.
    """
    patch: dict[str, Any] = {key: None for key in source if key not in target}
    for key, wanted in target.items():
        if key not in source:
            patch[key] = wanted
            continue
        present = source[key]
        if isinstance(present, dict) and isinstance(wanted, dict):
            inner = create_merge_patch(present, wanted)
            if inner:
                patch[key] = inner
        elif type(present) is not type(wanted) or present != wanted:
            patch[key] = wanted
    return patch


def choose(cluster: Any, mask_size: int, taken: Iterable[Any]) -> Any:
    from control_plane.controllers.node_ipam import Ranges

    ranges = Ranges(cluster, mask_size)
    for each in taken:
        ranges.take(each)
    return ranges.first_free()


def shares(nodes: Iterable[Object]) -> Any:
    from control_plane.controllers.topology_hints import part, shares_of

    return shares_of(Counter(filter(None, map(part, nodes))))


def runtime_class(obj: Object) -> None:
    from control_plane.api.defaults.registry import resource_lists

    resource_lists(obj.get("overhead"), "podFixed")


@contextmanager
def because_of(resource_version: str) -> Iterator[None]:
    """Mark the API writes within the block as triggered by the change with this resourceVersion.

    This is for controllers without a workqueue.
    """
    token = causes.CAUSE.set(resource_version)
    try:
        yield
    finally:
        causes.CAUSE.reset(token)


class Storage(Protocol):
    async def get(self, group: str, resource: str, namespace: str, name: str) -> Object | None: ...

    async def create(self, group: str, resource: str, obj: Object) -> Object: ...


async def ensure_system_priority_classes(storage: Storage) -> None:
    """Create the built-in PriorityClasses that are missing, and leave existing ones alone.
    Replicas may do so at once."""
    for wanted in priority_classes.system_priority_classes():
        if (
            await storage.get(priority_classes.GROUP, "priorityclasses", "", wanted["metadata"]["name"])
            is None
        ):
            try:
                await storage.create(priority_classes.GROUP, "priorityclasses", wanted)
            except errors.StatusError as error:
                if not errors.is_already_exists(error):
                    raise


def of_job(job: Object, owned: Sequence[Object], now: float) -> float:
    """Return the seconds of backoff before a job may create its next pod, computed from its existing pods alone."""
    from control_plane.controllers.job.backoff import Streak

    return Streak(job, owned).wait_s(now)
