"""The differences from Kubernetes in how the API server applies patches."""

from __future__ import annotations

from http import HTTPStatus

from control_plane.api.register.difference import Difference

MERGE_INTO_FREE_FORM_FIELD = Difference(
    "merge-into-free-form-field",
    kubernetes="refuses a strategic merge into a nested map or list of a free-form field",
    balsa="merges it",
    text="Kubernetes refuses a strategic merge into the free-form field {name}; use a merge patch",
    refusal=HTTPStatus.INTERNAL_SERVER_ERROR,
)
ORDER_OF_DELETED_LIST = Difference(
    "order-of-deleted-list",
    kubernetes="refuses `$setElementOrder` for a list that the patch deletes",
    balsa="applies the patch",
    text="Kubernetes refuses a patch that both deletes and orders the list {key}",
    refusal=HTTPStatus.INTERNAL_SERVER_ERROR,
)
DIRECTIVE_AFTER_ORDERED_ITEMS = Difference(
    "directive-after-ordered-items",
    kubernetes="refuses `$setElementOrder` for a list that has `$patch: replace` after its last ordered item",
    balsa="applies the patch",
    text="Kubernetes refuses a $patch directive after the last ordered item of the list {key}",
    refusal=HTTPStatus.INTERNAL_SERVER_ERROR,
)
PATCH_REMOVES_API_VERSION = Difference(
    "patch-removes-api-version",
    kubernetes="refuses a patch that removes `apiVersion`",
    balsa="applies the patch, but keeps `apiVersion`",
    text="Kubernetes refuses a patch that removes apiVersion",
    refusal=HTTPStatus.BAD_REQUEST,
)
UNESCAPED_PATCH_TEST = Difference(
    "unescaped-patch-test",
    kubernetes=(
        "fails the `test` operation of a JSON patch if its value contains an unescaped `<`, `>` or `&`"
    ),
    balsa="passes the test if the values are equal",
    text="Kubernetes fails a test in a JSON patch unless <, > and & are written as Unicode escapes",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
LONG_APPLIED_KEY = Difference(
    "long-applied-key",
    kubernetes="refuses a server-side apply in JSON with a key of over 1,022 characters",
    balsa="applies it",
    text="Kubernetes refuses a server-side apply with a key of more than 1,022 characters",
    refusal=HTTPStatus.BAD_REQUEST,
)
SHARED_EMPTY_LIST = Difference(
    "shared-empty-list",
    kubernetes=(
        "reports a conflict if a second manager applies an empty list that is stored as `null`, such as "
        "`rules: []`"
    ),
    balsa="lets both field managers own the list",
    text=(
        "an empty list has another field manager: Balsa shares it, but Kubernetes stores it as null and "
        "reports a conflict"
    ),
    refusal=HTTPStatus.CONFLICT,
)
LAST_APPLIED_OF_OTHER_VERSION = Difference(
    "last-applied-of-other-version",
    kubernetes=(
        "ignores a last-applied annotation that has a different `apiVersion`, so `kubectl apply "
        "--server-side` reports a conflict"
    ),
    balsa="uses the annotation, and reports no conflict for the fields in it",
    text="Kubernetes reports a conflict, since it ignores a last-applied annotation of another version",
    refusal=HTTPStatus.CONFLICT,
)
APPLIED_SET_OF_MAPS = Difference(
    "applied-set-of-maps",
    kubernetes=(
        "refuses a server-side apply of a list with `x-kubernetes-list-type: set` whose items are maps or "
        "lists"
    ),
    balsa="applies it",
    text="Kubernetes refuses a server-side apply of a set whose items are maps or lists",
    refusal=HTTPStatus.INTERNAL_SERVER_ERROR,
)
RENAMED_SCALE = Difference(
    "renamed-scale",
    kubernetes="refuses a patch that renames a Scale",
    balsa="ignores the name",
    text="Kubernetes refuses a patch that changes the name of a Scale",
    refusal=HTTPStatus.BAD_REQUEST,
)
APPLIED_SCALE_WITH_UNKNOWN_FIELDS = Difference(
    "applied-scale-with-unknown-fields",
    kubernetes="refuses a server-side apply of a Scale with unknown fields",
    balsa="ignores those fields",
    text="Kubernetes refuses a server-side apply of a Scale with unknown fields",
    refusal=HTTPStatus.INTERNAL_SERVER_ERROR,
)
APPLIED_CUSTOM_SCALE = Difference(
    "applied-custom-scale",
    kubernetes=(
        "returns 500 for a server-side apply to a custom object's `scale` subresource if the replica count "
        "changes or has no field manager"
    ),
    balsa="applies it",
    text="Kubernetes answers 500 to this apply of a custom object's Scale; use a merge patch",
    refusal=HTTPStatus.INTERNAL_SERVER_ERROR,
)
