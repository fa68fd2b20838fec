"""Moments as people type them."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone

import pytest

from cluster.errors import ClusterError
from cluster.past.moment import parse

NOW = datetime(2026, 12, 21, 14, 30, 10, 500000, timezone(timedelta(hours=1)))


def at(text: str) -> int:
    return int(datetime.fromisoformat(text).timestamp() * 1000)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("-10m", at("2026-12-21T14:20:10.500+01:00")),
        ("-1d2h3m4s", at("2026-12-20T12:27:06.500+01:00")),
        ("14:05", at("2026-12-21T14:05:00.999+01:00")),
        ("14:05:30", at("2026-12-21T14:05:30.999+01:00")),
        ("23:00", at("2026-12-20T23:00:00.999+01:00")),
        ("2026-12-21 09:00:00", at("2026-12-21T09:00:00.999+01:00")),
        ("2026-12-21T09:00:00Z", at("2026-12-21T09:00:00.999+00:00")),
        ("2026-12-21T09:00:00.250Z", at("2026-12-21T09:00:00.250+00:00")),
    ],
)
def test_times(text: str, expected: int) -> None:
    assert parse(text, NOW) == {"time_ms": expected}


def test_revisions() -> None:
    assert parse("rev:8123", NOW) == {"revision": 8123}


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("kubectl", "is not a moment"),
        ("-10", "is not a moment"),
        ("10", "is not a moment"),
        ("25:00", "is not a moment"),
        ("rev:-1", "is not a moment"),
        ("rev:", "is not a moment"),
        ("-99999999999999d", "is not a moment"),
        ("2027-01-01", "still to come"),
    ],
)
def test_what_is_no_moment(text: str, why: str) -> None:
    with pytest.raises(ClusterError, match=why):
        parse(text, NOW)
