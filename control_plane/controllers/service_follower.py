"""What the loops that keep a service's endpoints have in common: which changes of services and pods wake them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from control_plane.api import meta
from control_plane.api.errors import StatusError
from control_plane.api.meta import Object
from control_plane.client.gvr import PODS, SERVICES
from control_plane.client.selector_index import LabelIndex, SelectorIndex, of_set
from control_plane.client.workers import is_passing
from control_plane.controllers import service_backends
from control_plane.controllers.context import WARNING, Context
from control_plane.controllers.controller import Controller


class ServiceFollower(Controller):
    """A base for controllers whose keys are services.

    A pod enqueues the services that select it, before and after a change.
    """

    is_paced = True

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.services = self.informer(SERVICES)
        self.pods = self.informer(PODS)
        self._selecting = SelectorIndex(self.services, of_set)
        self._labelled = LabelIndex(self.pods)
        self.reconcile_each(self.services)
        self.pods.add_handler(self._pod_seen, self._pod_changed, self._pod_seen)

    def selected_pods(self, service: Object) -> list[Object]:
        return self._labelled.matching(meta.namespace_of(service), of_set(service))

    @contextmanager
    def _reporting(self, obj: Object, reason: str, what: str) -> Iterator[None]:
        """Record a refused write as an event, unless the next look puts it right or the namespace is going."""
        try:
            yield
        except StatusError as error:
            if "being terminated" in str(error):
                return
            if not is_passing(error):
                self.record(obj, WARNING, reason, f"{what} {meta.key_of(obj)}: {error}")
            raise

    def _pod_seen(self, pod: Object) -> None:
        """Enqueue the services that select a pod, unless it has no address and so is no endpoint."""
        if service_backends.has_pod_address(pod):
            for service in self._selecting.selecting(meta.namespace_of(pod), meta.labels(pod)):
                self.enqueue(service)

    def _pod_changed(self, old: Object, new: Object) -> None:
        is_endpoint = service_backends.has_pod_address(old) or service_backends.has_pod_address(new)
        if is_endpoint and service_backends.matters(old, new):
            self._pod_seen(old)
            self._pod_seen(new)
