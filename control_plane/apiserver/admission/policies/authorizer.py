"""Answers the authorization checks that CEL expressions make through `authorizer`.

Expressions are evaluated synchronously, so an authorizer must answer without awaiting, as RBAC and the Node
authorizer do. One that needs the network cannot be used from here: its decision is an error, which `errored()`
shows.
"""

from __future__ import annotations

from collections.abc import Coroutine
from dataclasses import dataclass, field
from typing import Any

from control_plane.apiserver.authn.user import UserInfo, service_account
from control_plane.apiserver.authz.interface import Attributes, Authorizer, Decision
from control_plane.cel.policies.authorizer import Answer, Question


class _Waits(Exception):
    """The authorizer cannot answer without waiting for another server."""


@dataclass(slots=True)
class Asking:
    """The authorizer and the user for an expression's authorization checks. Answers are cached for the request."""

    authorizer: Authorizer
    user: UserInfo
    known: dict[tuple[str, Question], Answer] = field(default_factory=dict)

    def ask(self, question: Question) -> Answer:
        """Return the authorizer's answer to a CEL expression's question, from the cache if it was asked before."""
        key = (self.user.name, question)
        if key not in self.known:
            self.known[key] = self._authorize_now(question)
        return self.known[key]

    def as_service_account(self, namespace: str, name: str) -> Asking:
        return Asking(self.authorizer, service_account(namespace, name, ""), self.known)

    def _authorize_now(self, question: Question) -> Answer:
        try:
            decision, reason = _now(self.authorizer.authorize(self._attributes(question)))
        except _Waits:
            return Answer(False, "", "the authorizer cannot be asked from an expression")
        return Answer(decision is Decision.ALLOW, reason, "")

    def _attributes(self, question: Question) -> Attributes:
        return Attributes(
            user=self.user,
            verb=question.verb,
            group=question.group,
            version=question.version,
            resource=question.resource,
            subresource=question.subresource,
            namespace=question.namespace,
            name=question.name,
            path=question.path,
            label_selector=question.label_selector,
            field_selector=question.field_selector,
        )


def _now(coroutine: Coroutine[Any, Any, tuple[Decision, str]]) -> tuple[Decision, str]:
    """Run a coroutine synchronously and return its result. Raises _Waits if it would have to wait."""
    try:
        coroutine.send(None)
    except StopIteration as done:
        result: tuple[Decision, str] = done.value
        return result
    coroutine.close()
    raise _Waits
