"""The soak's verdict tells growth from noise."""

import pytest

from tests.soak import levels


@pytest.mark.parametrize(
    ("name", "values", "has_grown"),
    [
        ("node 7: KiB", [100, 100, 101, 102, 103, 104, 105, 105], False),
        ("node 7: KiB", [100, 100, 101, 102, 103, 104, 106, 106], True),
        ("node 7: descriptors", [20] * 10 + [40, 20], False),
        ("disk: KiB in store", [1000, 9000] * 4, False),
        ("disk: KiB in store", [1000, 9000] * 3 + [1000, 10_000], True),
    ],
)
def test_growth(name, values, has_grown):
    (found,) = levels.trends([{name: each} for each in values])
    assert found.has_grown == has_grown


def test_a_process_that_was_restarted_is_left_out():
    assert levels.trends([{"node 7: KiB": 1}, {"node 8: KiB": 9}]) == []
