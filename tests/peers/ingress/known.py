"""The differences from nginx that may stay. docs/maintainers/differences.md describes them."""

from __future__ import annotations

from collections.abc import Iterator

from tests.peers.ingress.traffic import MALFORMED_FIELDS, MAX_BODY_BYTES, Case

_FIELDS, _BUFFERED_BYTES = "backend's fields", 1 << 20


def without(case: Case, found: dict[str, tuple]) -> dict[str, tuple]:
    """Return what is left of a case's differences, each of which is a pair of Balsa's and nginx's."""
    if found.get("status") in _statuses(case):
        return {}
    if _FIELDS in found and None not in found[_FIELDS]:
        ours, theirs = ([it for it in each if it[0] not in _names(case)] for each in found[_FIELDS])
        if ours == theirs:
            return {name: pair for name, pair in found.items() if name != _FIELDS}
    return found


def _statuses(case: Case) -> Iterator[tuple]:
    if case.is_http2 and set(case.fields) & set(MALFORMED_FIELDS):
        yield 400, "broken"  # nginx 1.22 resets the stream, and later versions answer 400.
    if not case.has_length and case.size > MAX_BODY_BYTES and case.mishap == "early":
        yield 401, 413


def _names(case: Case) -> Iterator[str]:
    if not case.has_length and (case.size > _BUFFERED_BYTES or (case.is_http2 and not case.size)):
        yield "content-length"
