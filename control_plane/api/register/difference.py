"""The type of a registered difference, and the one function that turns it into a warning or a refusal. Pure."""

from __future__ import annotations

import enum
from dataclasses import dataclass
from http import HTTPStatus
from typing import Self

from control_plane.api.errors import StatusError

_REASONS = {
    HTTPStatus.BAD_REQUEST: "BadRequest",
    HTTPStatus.UNAUTHORIZED: "Unauthorized",
    HTTPStatus.FORBIDDEN: "Forbidden",
    HTTPStatus.NOT_FOUND: "NotFound",
    HTTPStatus.METHOD_NOT_ALLOWED: "MethodNotAllowed",
    HTTPStatus.CONFLICT: "Conflict",
    HTTPStatus.UNPROCESSABLE_ENTITY: "Invalid",
    HTTPStatus.INTERNAL_SERVER_ERROR: "InternalError",
}


class Notice(enum.StrEnum):
    """Where a user learns of a difference."""

    HEADER = "header"
    EVENT = "Event"
    INGRESS_HEADER = "header in the Ingress's response"
    LOG = "log"


@dataclass(frozen=True, slots=True)
class Difference:
    """Something that an earlier release of Balsa did, and that Kubernetes does not do.

    `kubernetes` and `balsa` continue sentences that begin with those names. `text` is the warning, with fields for
    `str.format`. `refusal` is the status with which Kubernetes refuses the request. `condition` says when the user
    gets the notice, if that is not always.
    """

    id: str
    kubernetes: str
    balsa: str
    text: str
    refusal: HTTPStatus | None = None
    notice: Notice = Notice.HEADER
    condition: str = ""

    def warning(self, **fields: object) -> DifferenceWarning:
        """Return the warning, with these values in the fields of its text."""
        return DifferenceWarning(self.text.format(**fields), difference=self)


class DifferenceWarning(str):
    """A warning that Kubernetes would behave differently. The API server repeats only these as Events.

    Those who read Events may not read the object, so a warning that quotes its data needs an `event_message`.
    """

    event_message: str
    difference: Difference | None

    def __new__(cls, text: str, event_message: str = "", difference: Difference | None = None) -> Self:
        warning = super().__new__(cls, text)
        warning.event_message = event_message or text
        warning.difference = difference
        return warning


class StrictRefusal(StatusError):
    """The strict setting refuses a request that Kubernetes refuses. A failure policy must not ignore this error."""


def report(warnings: list[str], text: str, is_strict: bool) -> None:
    """Add a warning to those of a request, once.

    With `is_strict`, raise StrictRefusal instead if the warning is about a request that Kubernetes refuses.
    """
    difference = text.difference if is_strict and isinstance(text, DifferenceWarning) else None
    if difference is not None and (status := difference.refusal) is not None:
        message = f"{text} (refused by Balsa's strict setting: {difference.id})"
        raise StrictRefusal(int(status), _REASONS[status], message)
    if text not in warnings:
        warnings.append(text)
