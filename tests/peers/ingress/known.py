"""The differences from nginx that may stay. docs/maintainers/differences.md describes them."""

from __future__ import annotations

from collections.abc import Iterator

from tests.peers.ingress.traffic import MALFORMED_FIELDS, Case

# Balsa gives an empty POST a length, and warns the client of that.
_ADDED_FIELDS = {"backend's fields": "content-length", "fields": "warning"}


def without(case: Case, found: dict[str, tuple]) -> dict[str, tuple]:
    """Return what is left of a case's differences, each of which is a pair of Balsa's and nginx's."""
    if found.get("status") in _statuses(case):
        return {}
    if case.is_http2 and case.method.startswith("P") and not case.has_length and not case.size:
        return {part: pair for part, pair in found.items() if not _only_adds(part, *pair)}
    return found


def _statuses(case: Case) -> Iterator[tuple]:
    if case.is_http2 and set(case.fields) & set(MALFORMED_FIELDS):
        yield 400, "broken"  # nginx 1.22 resets the stream, and later versions answer 400.


def _only_adds(part: str, ours, theirs) -> bool:
    return (
        part in _ADDED_FIELDS and [field for field in ours or () if field[0] != _ADDED_FIELDS[part]] == theirs
    )
