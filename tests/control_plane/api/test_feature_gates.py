from __future__ import annotations

import pytest

from control_plane.api import feature_gates
from control_plane.api.strategy.gates import drop_disabled


def test_defaults_are_accepted_and_switch_nothing() -> None:
    text = ",".join(f"{name}={is_on}" for name, is_on in feature_gates.DEFAULTS.items())
    assert feature_gates.parse(text) == feature_gates.parse("") == frozenset()


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("Foo=true,WatchList=true,Bar=false", "Balsa knows: Foo, Bar;"),
        ("SidecarContainers=false", "SidecarContainers is always on"),
        ("GenericWorkload=true", "GenericWorkload is always off"),
        ("ClusterTrustBundleProjection=true", "needs ClusterTrustBundle=true"),
        ("WatchList", "is not NAME=true"),
        ("=true", "is not NAME=true"),
    ],
)
def test_what_would_have_no_effect_is_refused(text: str, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        feature_gates.parse(text)


def test_a_gate_that_is_switched_on_keeps_its_field_and_no_other() -> None:
    containers = [{"lifecycle": {"stopSignal": "SIGUSR1"}}]
    pod = {"spec": {"containers": containers, "schedulingGroup": {}}}
    feature_gates.switch_on(feature_gates.parse("ContainerStopSignals=true"))
    try:
        drop_disabled("pods", pod)
    finally:
        feature_gates.switch_on(())
    assert pod == {"spec": {"containers": [{"lifecycle": {"stopSignal": "SIGUSR1"}}]}}
