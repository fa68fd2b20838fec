"""Reads, applies and deletes objects of any kind. A request that fails raises, and never passes for a missing
object."""

import re
from collections.abc import Callable, Collection, Iterable
from functools import reduce
from typing import NamedTuple
from urllib.parse import quote

import orjson

from balsa_base.program.waiting import Polls
from balsa_control_plane.api import meta
from balsa_control_plane.api.meta import Object
from balsa_control_plane.api.resources import TABLE
from balsa_control_plane.client.blocking import discovery
from balsa_launcher import client
from balsa_launcher.client import ClusterClient
from balsa_launcher.errors import ClusterError
from balsa_launcher.wording import brief

MANAGER = "balsa"
QUERY = f"fieldManager={MANAGER}&force=true&fieldValidation=Strict"
# An object may have to wait for an earlier one: a definition, a service account, the pods of a webhook.
WAIT_S = 30.0
POLL_S = 0.1
PASSING = (404, 429, 500, 503, 504)
HOPELESS = 400  # this status replaces a 404 that waiting cannot cure
# Server-side apply answers a mistake in a manifest with 500, which waiting cannot cure either.
_BAD_MANIFEST = re.compile("failed to (create typed patch|convert new) object")
BUILT_IN_GROUPS = frozenset(group for group, _ in TABLE)
_CREATED = 201
_NOT_FOUND = 404
_CONFLICT = 409
_INVALID = 422
_UNAVAILABLE = 503
_GONE_TIMEOUT_S = 300.0  # pods take their grace period
_APPLY = "application/apply-patch+yaml"
_LONG_VALUE = re.compile(r"Invalid value: .{80,}[}\]\"]: ", re.DOTALL)
_IMMUTABLE = re.compile(
    r"immutable|(may not|cannot) (change|be changed|be updated|add or remove)|updates to .* forbidden"
)


class Key(NamedTuple):
    """The identity of an object in a manifest, regardless of its API version."""

    group: str
    kind: str
    namespace: str
    name: str

    @classmethod
    def of(cls, obj: Object) -> Key:
        namespace = str(obj["metadata"].get("namespace") or "default")
        return cls(obj["apiVersion"].rpartition("/")[0], obj["kind"], namespace, meta.name_of(obj))

    def __str__(self) -> str:
        return f"{self.kind.lower()}/{self.name}"


def manifests_of(live: Object, manifests: Iterable[Object]) -> list[Object]:
    """Return the manifests that stand for a live object. They may give a namespace to a kind that has none."""
    key = Key.of(live)
    is_namespaced = bool(meta.namespace_of(live))
    named = ((manifest, Key.of(manifest)) for manifest in manifests if meta.name_of(manifest) == key.name)
    return [obj for obj, its in named if key == (its if is_namespaced else its._replace(namespace="default"))]


class Refusal(ClusterError):
    """The API has refused a request. `fields` has its complaints about an invalid object, by field."""

    def __init__(self, status: int, message: str, fields: dict[str, str] | None = None) -> None:
        super().__init__(brief(message))
        self.status = HOPELESS if _BAD_MANIFEST.search(message) else status
        self.fields = fields or {}

    @property
    def is_of_a_change(self) -> bool:
        """Tell whether the API server refused the object because an immutable field was changed."""
        return any(map(_IMMUTABLE.search, self.fields.values()))


class Objects:
    """A client for objects of any kind. Every method retries temporary failures, and then raises
    ClusterError."""

    def __init__(
        self, api: ClusterClient, waiting: Callable[[str], None], warn: Callable[[str], None] | None = None
    ) -> None:
        """Create the client. `warn` gets the API server's warnings about the applied objects, once each."""
        self._api = api
        self._waiting = waiting
        self._warn = warn
        self._warned: set[str] = set()  # bounded by the manifests of one command
        self._resources: dict[str, dict[str, discovery.Kind]] = {}  # by version and kind

    def find(self, obj: Object) -> Object | None:
        """Return the live object with the same kind, namespace and name as `obj`, in any API version that is
        served, or None if there is none."""
        return self._retry_transient_refusals(obj, lambda: self._get_in_served_version(obj))

    def list(self, version: str, kind: str, resource: str, namespace: str = "") -> list[Object]:
        """List the objects of a served kind in one namespace, or by default in all."""
        typed = {"apiVersion": version, "kind": kind}
        place = f"/namespaces/{quote(namespace, safe='')}" if namespace else ""
        path = f"{discovery.root(version)}{place}/{resource}"
        found = self._retry_transient_refusals(
            typed | {"metadata": {"name": ""}}, lambda: self._send_request("GET", path)[1]
        )
        return [typed | item for item in found["items"]]

    def apply(self, obj: Object, manager: str = MANAGER, *, dry_run: bool = False) -> tuple[Object, bool]:
        """Apply an object by server-side apply. Return the resulting object, and whether it was newly
        created."""
        query = QUERY.replace(MANAGER, manager) + ("&dryRun=All" if dry_run else "")
        warnings: list[str] = []
        status, made = self._retry_transient_refusals(
            obj, lambda: self._send_request("PATCH", f"{self._api_path(obj)}?{query}", obj, warnings.append)
        )
        for line in (brief(f"{Key.of(obj)}: {text}") for text in warnings):
            if self._warn is not None and not dry_run and line not in self._warned:
                self._warned.add(line)
                self._warn(line)
        return made, status == _CREATED

    def create(self, obj: Object) -> None:
        """Create an object. Raises Refusal if it exists."""
        path = f"{self._api_path(obj).rpartition('/')[0]}?fieldManager={MANAGER}"
        self._retry_transient_refusals(obj, lambda: self._send_request("POST", path, obj))

    def update(self, changed: Object) -> None:
        """Write a changed copy of a live object."""
        query = f"fieldManager={MANAGER}"
        self._retry_transient_refusals(
            changed, lambda: self._send_request("PUT", f"{self._api_path(changed)}?{query}", changed)
        )

    def transfer_fields(self, live: Object, managers: Collection[str], heir: str) -> None:
        """Give the fields of these managers to `heir`, whose next apply then removes those that it leaves out."""

        def send() -> None:
            found = self._send_request("GET", path := self._api_path(live))[1]
            entries = _transferred(found["metadata"].get("managedFields") or [], {*managers, heir}, heir)
            try:
                self._send_request(
                    "PUT", path, found | {"metadata": found["metadata"] | {"managedFields": entries}}
                )
            except Refusal as error:
                raise Refusal(_UNAVAILABLE, str(error)) if error.status == _CONFLICT else error from None

        self._retry_transient_refusals(live, send)

    def check_creation(self, obj: Object) -> None:
        """Raise Refusal unless the object could be created once the present one of its name is gone."""
        try:
            path = f"{self._api_path(obj).rpartition('/')[0]}?dryRun=All&fieldValidation=Strict"
            self._retry_transient_refusals(obj, lambda: self._send_request("POST", path, obj))
        except Refusal as error:
            is_port = error.fields and all("already allocated" in field for field in error.fields.values())
            if error.status != _CONFLICT and not is_port:
                raise

    def delete(self, obj: Object, propagation: str = "") -> None:
        """Ask the API server to delete an object, without waiting until it is gone. If `obj` has a UID,
        another object of the same name is not deleted."""
        options: Object = {"propagationPolicy": propagation} if propagation else {}
        options |= {"preconditions": {"uid": uid}} if (uid := meta.uid_of(obj)) else {}

        def send() -> None:
            path = self._api_path(obj)
            try:
                self._send_request("DELETE", path, options or None)
            except Refusal as error:
                if error.status not in (_NOT_FOUND, _CONFLICT):
                    raise

        self._retry_transient_refusals(obj, send)

    def await_gone(self, live: Object) -> None:
        """Wait until an object that is being deleted is gone."""
        for _ in Polls(_GONE_TIMEOUT_S, POLL_S):
            if not (found := self.find(live)) or meta.uid_of(found) != meta.uid_of(live):
                return
        raise ClusterError(f"{Key.of(live)} is still being deleted, so it cannot be made again yet")

    def _retry_transient_refusals[T](self, obj: Object, work: Callable[[], T]) -> T:
        for _ in Polls(WAIT_S, POLL_S):
            self._waiting(f"{obj['kind']} {obj['metadata']['name']}")
            try:
                return work()
            except Refusal as error:
                if not (error.status in PASSING or "service account" in str(error)):
                    raise
                refusal = error
        raise refusal

    def _get_in_served_version(self, obj: Object) -> Object | None:
        version = obj["apiVersion"]
        group = Key.of(obj).group
        if not self._discover_resource(version, obj["kind"]):
            listed = (self._get_or_none(f"/apis/{quote(group)}") or {}).get("versions", ()) if group else ()
            others = (version["groupVersion"] for version in listed)
            if not (
                version := next(
                    (
                        group_version
                        for group_version in others
                        if self._discover_resource(group_version, obj["kind"])
                    ),
                    "",
                )
            ):
                return None
        return self._get_or_none(self._api_path({**obj, "apiVersion": version}))

    def _api_path(self, obj: Object) -> str:
        version = obj["apiVersion"]
        key = Key.of(obj)
        if (resource := self._discover_resource(version, key.kind)) is None:
            # No CRD adds a kind to a built-in group. If discovery lists nothing, the server is still starting.
            is_listed = bool(self._resources[version]) or (key.group, version.rpartition("/")[2]) not in TABLE
            status = HOPELESS if key.group in BUILT_IN_GROUPS and is_listed else _NOT_FOUND
            raise Refusal(status, f'no matches for kind "{key.kind}" in version "{version}"')
        return resource.path(key.namespace, key.name)

    def _discover_resource(self, version: str, kind: str) -> discovery.Kind | None:
        if kind not in self._resources.get(version, ()):
            served = discovery.of_version(version, self._get_or_none(discovery.root(version)))
            self._resources[version] = {resource.name: resource for resource in served}
        return self._resources[version].get(kind)

    def _get_or_none(self, path: str) -> Object | None:
        try:
            return self._send_request("GET", path)[1]
        except Refusal as error:
            if error.status != _NOT_FOUND:
                raise
            return None

    def _send_request(
        self, method: str, path: str, body: Object | None = None, warn: Callable[[str], None] | None = None
    ) -> tuple[int, Object]:
        headers = {"Content-Type": _APPLY if method == "PATCH" else "application/json"}
        url = f"{self._api.spec.server()}{path}"
        data = orjson.dumps(body) if body else None
        kept = self._api.kept_connections()
        try:
            status, raw = client.request(
                method, url, self._api.api_context, data, headers, kept=kept, warn=warn
            )
            answer = {} if status == _NOT_FOUND and not raw.startswith(b"{") else orjson.loads(raw)
        except (*client.FAILURES, orjson.JSONDecodeError) as error:
            raise Refusal(_UNAVAILABLE, f"no answer ({error})") from error
        if status >= HOPELESS:
            raise _refusal_from_status(method, status, answer)
        return status, answer


def _transferred(entries: list[Object], managers: Collection[str], heir: str) -> list[Object]:
    given = [entry for entry in entries if entry.get("manager") in managers and not entry.get("subresource")]
    fields = reduce(_union, (entry.get("fieldsV1") or {} for entry in given), dict[str, Object]())
    merged = [entry | {"manager": heir, "operation": "Apply", "fieldsV1": fields} for entry in given[:1]]
    return [*merged, *(entry for entry in entries if entry not in given)]


def _union(first: Object, second: Object) -> Object:
    return {key: _union(first.get(key, {}), second.get(key, {})) for key in first | second}


def _refusal_from_status(method: str, status: int, answer: Object) -> Refusal:
    details = answer.get("details") or {}
    causes = details.get("causes") or ()
    if (method, status, details.get("kind")) == ("PATCH", _NOT_FOUND, "namespaces"):
        status = HOPELESS  # the manifests' own namespaces were applied first
    if status == _INVALID and causes and all(cause.get("field") for cause in causes):
        fields = {cause["field"]: _LONG_VALUE.sub("", cause.get("message", "")) for cause in causes}
        return Refusal(status, "; ".join(f"{name}: {why}" for name, why in fields.items()), fields)
    return Refusal(status, str(answer.get("message") or status))
