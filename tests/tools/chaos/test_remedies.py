"""A weakness is named only if the round has shown it."""

from balsa_tools.chaos.faults import remedies
from balsa_tools.chaos.probes.routing import Traffic


def test_no_probe_or_hook_is_blamed_where_the_service_ignores_readiness():
    before = remedies.Placement({"spec": {"template": {"spec": {"containers": [{}]}}}}, [], False)
    traffic = Traffic(early={"a"}, late={"b"}, ignoring_readiness="service/web")
    (found,) = remedies.of_traffic(before, traffic, True)
    assert found.startswith("service/web has publishNotReadyAddresses")
