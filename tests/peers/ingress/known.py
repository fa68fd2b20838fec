"""The differences from nginx that may stay. docs/maintainers/small-differences.md describes them."""

from collections.abc import Iterator

from tests.peers.ingress.traffic import MALFORMED_FIELDS, Case


def without(case: Case, found: dict[str, tuple]) -> dict[str, tuple]:
    """Return what is left of a case's differences, each of which is a pair of Balsa's and nginx's."""
    return {} if found.get("status") in _statuses(case) else found


def _statuses(case: Case) -> Iterator[tuple]:
    if case.is_http2 and set(case.fields) & set(MALFORMED_FIELDS):
        yield 400, "broken"  # nginx 1.22 resets the stream, and later versions answer 400.
