"""Routes a parsed request to the handler of its verb or subresource.

A request for a built-in resource must match one of `Resource.routes`, which come from the same table as discovery
and OpenAPI. The only exceptions are the registered differences, and each of those is another spelling of a route.
Kubernetes routes custom resources by their verb and ignores more of the path, so Balsa does too.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from functools import partial

from control_plane.api import errors, names
from control_plane.api.register.routes import (
    EXTRA_PATH_SEGMENT,
    UNPUBLISHED_METHOD,
    WATCH_OF_OBJECT_PATH,
    WATCH_WITHOUT_NAMESPACE,
)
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
from control_plane.apiserver.subresources.tunnels import authorize_create

_ACROSS_NAMESPACES = frozenset({"list", "watch"})
_OF_ONE_OBJECT = frozenset({"get", "update", "patch", "delete"})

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
    info = ctx.info
    handler = _route_custom(ctx) if ctx.resource.custom else _route_built_in(ctx)
    if (problems := names.path_segment(info.name)) and info.verb in _OF_ONE_OBJECT:
        raise errors.bad_request(f"Name parameter invalid: {errors.quote(info.name)}: {';'.join(problems)}")
    if info.watches_object_path:
        ctx.warn(WATCH_OF_OBJECT_PATH.warning())
    return handler


def _route_built_in(ctx: Context) -> Handler:
    info, resource = ctx.info, ctx.resource
    _check_published(ctx)
    if info.subresource:
        return subresources.handler(ctx)
    handler = _VERBS.get(info.verb) if resource.persisted else _handler_without_storage(resource)
    if handler is None or info.verb not in resource.verbs:
        raise errors.method_not_allowed()
    return handler


_UNLESS_STALE = partial(stale_refusals.handle, _route)


def _handler_without_storage(resource: Resource) -> Handler | None:
    return metrics_api.handler(resource) or reviews.handler(resource)


def _check_published(ctx: Context) -> None:
    """Check the method and the path of a request for a built-in resource against its routes. Raises StatusError."""
    info, resource, method = ctx.info, ctx.resource, ctx.request.method
    # A request for a Namespace has that namespace, although its path has no scope.
    is_scoped = info.has_odd_scope or (info.namespace != "" and info.resource != "namespaces")
    is_named = info.subresource != "" or info.has_name_in_path
    methods = resource.routes.get((is_scoped, is_named, info.subresource))
    if info.has_verb_prefix or info.watches_object_path:
        _check_watch_path(ctx, is_scoped)
    elif methods is None:
        _check_nested_namespace(ctx)
    elif info.rest and info.subresource != "proxy":
        if not _is_served(ctx, methods):
            raise errors.path_not_found()
        ctx.warn(EXTRA_PATH_SEGMENT.warning())
    elif method not in methods:
        if not _is_served(ctx, methods):
            raise errors.method_not_allowed()
        ctx.warn(UNPUBLISHED_METHOD.warning(method=method))
    if info.has_odd_scope and not info.namespace and info.verb not in _ACROSS_NAMESPACES:
        raise _missing_namespace(ctx)
    if info.subresource and not info.has_name_in_path:
        raise _missing_name()


def _is_served(ctx: Context, methods: frozenset[str]) -> bool:
    """Tell whether Balsa serves the request's method on a path with these published methods."""
    method = ctx.request.method
    return ("GET" if method == "HEAD" else method) in methods or ctx.info.subresource == "proxy"


def _check_watch_path(ctx: Context, is_scoped: bool) -> None:
    """Check a watch of one object, or a path with a verb as its prefix. A watch changes nothing with any method."""
    info, resource = ctx.info, ctx.resource
    is_watchable = info.verb == "watch" and "watch" in resource.verbs and not info.subresource
    if not is_watchable:
        raise errors.path_not_found()
    if is_scoped and not resource.namespaced:
        _check_nested_namespace(ctx)
    if resource.namespaced and not is_scoped and info.has_name_in_path:
        ctx.warn(WATCH_WITHOUT_NAMESPACE.warning())
    if ctx.request.method != "GET":
        ctx.warn(UNPUBLISHED_METHOD.warning(method=ctx.request.method))


def _check_nested_namespace(ctx: Context) -> None:
    """Refuse a path that is not published, unless it is `/namespaces/a/namespaces/a`.

    That request was authorized within the namespace, so it may reach only the Namespace itself.
    """
    info = ctx.info
    is_own_namespace = info.resource == "namespaces" and info.name != "" and info.name == info.namespace
    methods = ctx.resource.routes.get((False, True, info.subresource), frozenset())
    if not is_own_namespace or not _is_served(ctx, methods):
        raise errors.path_not_found()
    ctx.warn(EXTRA_PATH_SEGMENT.warning())


def _route_custom(ctx: Context) -> Handler:
    info, resource = ctx.info, ctx.resource
    if info.namespace and not resource.namespaced:
        _check_nested_namespace(ctx)
    if resource.namespaced and not info.namespace and info.verb not in _ACROSS_NAMESPACES:
        raise errors.path_not_found()
    if info.subresource and info.subresource not in resource.subresources:
        raise errors.path_not_found()
    if not info.name and info.verb in ("update", "patch"):
        raise _missing_name()
    if info.subresource:
        return subresources.handler(ctx)
    if info.verb not in resource.verbs:
        raise errors.method_not_allowed()
    return _create_despite_name if info.verb == "create" and info.name else _VERBS[info.verb]


async def _create_despite_name(ctx: Context) -> Response:
    """Create a custom object from a POST to the path of one object, whose name Kubernetes ignores.

    The body may have another name, so a permission for the name in the path is not enough.
    """
    unnamed = replace(ctx, info=ctx.info.but(name=""))
    await authorize_create(unnamed)
    return await create(unnamed)


def _missing_name() -> errors.StatusError:
    return errors.bad_request("name must be provided")


def _missing_namespace(ctx: Context) -> errors.StatusError:
    resource = ctx.resource
    if ctx.info.verb == "create" and not ctx.info.subresource and resource.persisted:
        return errors.invalid(resource.group, resource.kind, "", [errors.required("metadata.namespace")])
    return errors.bad_request("Namespace parameter required.")
