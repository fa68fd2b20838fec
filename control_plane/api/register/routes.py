"""The differences from Kubernetes in the methods, paths and query parameters that the API server accepts."""

from __future__ import annotations

from http import HTTPStatus

from control_plane.api.register.difference import Difference

EXTRA_SLASH = Difference(
    "extra-slash",
    kubernetes="refuses a doubled slash in a path, and a trailing slash after a health, metrics or OpenAPI path",
    balsa="ignores the slash",
    text="Kubernetes does not serve this path, because it has an extra slash",
    refusal=HTTPStatus.NOT_FOUND,
)
EXTRA_PATH_SEGMENT = Difference(
    "extra-path-segment",
    kubernetes=(
        "refuses a path with extra segments after a built-in subresource, and a path such as "
        "`/api/v1/namespaces/a/namespaces/a`"
    ),
    balsa="ignores the extra segments",
    text="Kubernetes does not serve this path, because it has extra segments",
    refusal=HTTPStatus.NOT_FOUND,
)
WATCH_WITHOUT_NAMESPACE = Difference(
    "watch-without-namespace",
    kubernetes="refuses a path such as `/api/v1/watch/pods/NAME`, which has no namespace",
    balsa="watches that name in all namespaces",
    text="Kubernetes does not serve this path, because it has a name but no namespace",
    refusal=HTTPStatus.NOT_FOUND,
)
WATCH_OF_OBJECT_PATH = Difference(
    "watch-of-object-path",
    kubernetes="ignores `?watch=true` on the path of one object, and returns the object",
    balsa="starts a watch of the object. With the strict setting, it returns the object as Kubernetes does.",
    text="Kubernetes ignores the option watch for one object; use fieldSelector=metadata.name=NAME on its collection",
)
UNPUBLISHED_METHOD = Difference(
    "unpublished-method",
    kubernetes=(
        "refuses HEAD for built-in resources and for most discovery paths, any method but GET below `/watch/`, "
        "and methods such as TRACE for `proxy`"
    ),
    balsa="serves the request",
    text="Kubernetes does not allow the method {method} for this path",
    refusal=HTTPStatus.METHOD_NOT_ALLOWED,
)
MALFORMED_NUMBER = Difference(
    "malformed-number",
    kubernetes=(
        "refuses a numeric query parameter that is empty, such as `limit=`, and a malformed number in a log "
        "option, such as `tailLines=1_000`"
    ),
    balsa="ignores the empty parameter, and reads `1_000` as 1000",
    text="Kubernetes refuses the query parameter {name}, because its value is not a 64-bit integer",
    refusal=HTTPStatus.BAD_REQUEST,
)
FORCE_WITHOUT_APPLY = Difference(
    "force-without-apply",
    kubernetes="refuses `force` for a patch that is not a server-side apply",
    balsa="ignores it",
    text="Kubernetes refuses the option force for a patch that is not a server-side apply",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
EMPTY_PROPAGATION_POLICY = Difference(
    "empty-propagation-policy",
    kubernetes="refuses a deletion with an empty `propagationPolicy`",
    balsa="uses the default policy",
    text="Kubernetes refuses an empty propagationPolicy; leave the option out",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
EMPTY_ORPHAN_OPTION_WITH_POLICY = Difference(
    "empty-orphan-option-with-policy",
    kubernetes="refuses a deletion whose query has a `propagationPolicy` and an empty `orphanDependents=`",
    balsa="ignores `orphanDependents`, and uses the `propagationPolicy`",
    text="Kubernetes refuses an empty orphanDependents together with a propagationPolicy; leave the option out",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
UNKNOWN_INCLUDE_OBJECT = Difference(
    "unknown-include-object",
    kubernetes="refuses an unknown value of `includeObject` for the Table of one object",
    balsa="leaves the object out of the Table's row",
    text="Kubernetes refuses an includeObject other than None, Metadata or Object",
    refusal=HTTPStatus.BAD_REQUEST,
)
MALFORMED_COMPONENT_SELECTOR = Difference(
    "malformed-component-selector",
    kubernetes="refuses a list of `componentstatuses` whose selector is malformed or has an unknown field",
    balsa="ignores the selectors",
    text="Kubernetes refuses this selector, because it is malformed or has an unknown field",
    refusal=HTTPStatus.BAD_REQUEST,
)
CONTINUE_IN_WATCH = Difference(
    "continue-in-watch",
    kubernetes="refuses `continue` for a watch that begins with the existing objects",
    balsa="ignores it",
    text="Kubernetes refuses the option continue for a watch that begins with the existing objects",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
COLLECTION_VERSION_AS_PRECONDITION = Difference(
    "collection-version-as-precondition",
    kubernetes=(
        "when it deletes a collection, treats the `resourceVersion` in the query as a precondition for each "
        "object"
    ),
    balsa="uses the `resourceVersion` only to list the objects",
    text="Kubernetes refuses to delete objects whose resourceVersion differs from the one in the query",
    refusal=HTTPStatus.CONFLICT,
)
MALFORMED_SCALE_VERSION = Difference(
    "malformed-scale-version",
    kubernetes=(
        "refuses a GET of the `scale` subresource if the `resourceVersion` in the query is not a number"
    ),
    balsa="ignores the `resourceVersion`",
    text="Kubernetes refuses a resourceVersion that is not a number",
    refusal=HTTPStatus.INTERNAL_SERVER_ERROR,
)
PROBE_WITH_INVALID_CREDENTIALS = Difference(
    "probe-with-invalid-credentials",
    kubernetes="refuses invalid credentials for `/healthz`, `/livez` and `/readyz`",
    balsa="serves the health check if anonymous requests are allowed",
    text="Kubernetes refuses a health check with invalid credentials",
    refusal=HTTPStatus.UNAUTHORIZED,
)
PROBE_WITHOUT_PERMISSION = Difference(
    "probe-without-permission",
    kubernetes=(
        "requires a role such as `system:monitoring` for an individual health check, such as `/readyz/etcd`"
    ),
    balsa="serves the health check without that role if anonymous requests are allowed",
    text="Kubernetes refuses this health check, because the user has no permission for its path",
    refusal=HTTPStatus.FORBIDDEN,
)
EXPORT_PARAMETER = Difference(
    "export-parameter",
    kubernetes="refuses `export=true` in the GET of an object",
    balsa="ignores the parameter",
    text="Kubernetes refuses the export parameter, which is no longer supported",
    refusal=HTTPStatus.BAD_REQUEST,
)
