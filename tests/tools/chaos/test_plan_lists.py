"""The lists of a plan, as people type them."""

import pytest

from balsa_base.encodings import yaml_text
from balsa_tools.chaos.faults import plan


def read(text):
    return plan.of(plan.settings_of(yaml_text.load_settings(f"seed: 1\n{text}")))


@pytest.mark.parametrize(
    ("typed", "regular"),
    [
        ("faults: kill store", "faults: [kill store]"),
        ("faults: {kind: kill, target: store}", "faults: [kill store]"),
        ("faults: [kill store]\nchecks:\n# - a", "faults: [kill store]"),
        ("spare: store-1, node-1", "spare: [store-1, node-1]"),
        ("limits: store=1", "limits: {store: 1}"),
        ("command: [pytest, -k, a b]", "command: pytest -k 'a b'"),
    ],
)
def test_a_form_means_the_same_as_the_regular_one(typed, regular):
    assert read(typed) == read(regular)
