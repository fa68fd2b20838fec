"""Routes a parsed request to its handler: that of a verb, of a subresource, or of a non-resource path."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from functools import partial

from control_plane.api import errors
from control_plane.api.registry import Resource
from control_plane.apiserver import metrics_api, reviews, stale_refusals, subresources
from control_plane.apiserver.core import Context
from control_plane.apiserver.handlers.create import create
from control_plane.apiserver.handlers.delete import delete, delete_collection
from control_plane.apiserver.handlers.get import get
from control_plane.apiserver.handlers.list import list_
from control_plane.apiserver.handlers.patch import patch
from control_plane.apiserver.handlers.update import update
from control_plane.apiserver.handlers.watch import watch
from control_plane.apiserver.messages import Response
from control_plane.apiserver.routes import RequestInfo

_OF_COLLECTIONS = frozenset({"create", "list", "watch", "deletecollection"})

Handler = Callable[[Context], Awaitable[Response]]

_VERBS: Mapping[str, Handler] = {
    "create": create,
    "get": get,
    "list": list_,
    "watch": watch,
    "update": update,
    "patch": patch,
    "delete": delete,
    "deletecollection": delete_collection,
}


def resource_handler(ctx: Context) -> Handler:
    """Return the handler for a resource request.

    This or the handler raises StatusError: 404 for an unknown path, and 405 for an unsupported verb.
    """
    return _UNLESS_STALE if stale_refusals.applies_to(ctx) else _route(ctx)


def _route(ctx: Context) -> Handler:
    info, resource = ctx.info, ctx.resource
    _check_scope(ctx)
    if info.subresource:
        if info.subresource not in resource.subresources:
            raise errors.path_not_found()
        return subresources.handler(ctx)
    handler = _VERBS.get(info.verb) if resource.persisted else _handler_without_storage(resource)
    if handler is None or info.verb not in resource.verbs or bool(info.name) is not _names_one(info):
        raise errors.method_not_allowed()
    return handler


_UNLESS_STALE = partial(stale_refusals.handle, _route)


def _handler_without_storage(resource: Resource) -> Handler | None:
    return metrics_api.handler(resource) or reviews.handler(resource)


def _check_scope(ctx: Context) -> None:
    """Check that the path has a namespace if the request needs one, and has none for a cluster-scoped resource."""
    info, resource = ctx.info, ctx.resource
    if resource.namespaced and not info.namespace:
        if info.verb == "create":
            raise errors.method_not_allowed()
        if info.name and info.verb not in _OF_COLLECTIONS:
            raise errors.path_not_found()
    if info.namespace and not resource.namespaced:
        # The request was authorized within that namespace, so it may reach only the Namespace itself.
        is_own_namespace = resource.resource == "namespaces" and info.name == info.namespace
        if not is_own_namespace:
            raise errors.path_not_found()


def _names_one(info: RequestInfo) -> bool:
    """Tell whether a request must have an object's name for its verb.
    A list or watch may have one, from `metadata.name`."""
    return bool(info.name) if info.verb in ("list", "watch") else info.verb not in _OF_COLLECTIONS
