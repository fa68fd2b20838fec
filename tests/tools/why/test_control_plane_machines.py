"""What `balsa why` says of a control-plane machine that is not well, and what it advises."""

from dataclasses import replace

import pytest

from balsa_launcher.health.machine_status import OTHER_CLOCK, SILENT, UP, Machine
from balsa_tools.why import machines

WELL = Machine("m1", "192.0.2.1", UP, "leader", 1, {"apiserver": 1}, [])


@pytest.mark.parametrize(
    ("changes", "remedy"),
    [
        ({"state": SILENT}, "If it is gone: balsa leave m2"),
        ({"state": OTHER_CLOCK}, "timedatectl set-ntp true"),
        ({"state": "cut off"}, "balsa chaos heal"),
        ({"parts": {}}, "on the machine 192.0.2.2: balsa status"),
    ],
    ids=str,
)
def test_only_the_machine_that_is_unwell_is_a_cause(changes, remedy):
    (cause,) = machines.explain([WELL, replace(WELL, name="m2", address="192.0.2.2", **changes)])
    assert remedy in cause.do[0]
