"""Comparing two versions of an object gives JSON's answer, and visits only the parts that have changed."""

from functools import reduce
from unittest.mock import Mock

import pytest

from balsa_control_plane.journal import change
from balsa_control_plane.journal.change import Difference


def nested(value):
    return reduce(lambda inner, _: [inner], range(300), value)


@pytest.mark.parametrize(
    ("one", "other", "expected"),
    [
        ({"a": [1]}, {"a": [1]}, True),
        ({"a": [1]}, {"a": [1.0]}, True),
        ({"a": 1, "b": 2}, {"b": 2, "a": 1}, True),
        ({"a": [1]}, {"a": [True]}, False),
        ({"a": None}, {}, False),
        (0, False, False),
        pytest.param(nested(1), nested(1), True, id="deep and equal"),
        pytest.param(nested(1), nested(True), False, id="deep and different"),
    ],
)
def test_values_are_compared_as_json(one, other, expected):
    assert change.is_equal(one, other) is expected


def test_the_work_does_not_grow_with_unchanged_or_silent_fields(monkeypatch):
    def comparisons(size):
        before, after = (
            {
                "metadata": {"managedFields": [{"name": str(it), "time": phase} for it in range(size)]},
                "spec": {"containers": [{"name": str(it)} for it in range(size)]},
                "status": {"phase": phase},
            }
            for phase in ("Pending", "Running")
        )
        is_equal.reset_mock()
        found = list(change.differences(before, after, skipped=change.SILENT))
        assert found == [Difference("status.phase", "Pending", "Running")]
        return is_equal.call_count

    monkeypatch.setattr(change, "is_equal", is_equal := Mock(wraps=change.is_equal))
    assert comparisons(100) == comparisons(1)
