"""What the first page is told of the applications."""

from cluster.dashboard import applications
from cluster.why.world import World
from tests.cluster.simulated.cluster import SMALL


def test_problems_have_their_namespace_and_services_their_urls(sim):
    sim.up(f"{SMALL} --nodes 0")
    spec = {"selector": {"app": "web"}, "ports": [{"port": 80, "protocol": "TCP", "nodePort": 30001}]}
    objects = {
        "namespaces": [{"metadata": {"name": "shop"}}],
        "services": [{"metadata": {"name": "web", "namespace": "shop"}, "spec": spec}],
    }
    found = applications.document(World("", objects, 0, []), sim.spec)
    assert [(each["about"], each["ns"]) for each in found["problems"]] == [("service/web", "shop")]
    assert found["urls"] == [{"about": "service/web", "ns": "shop", "url": "http://localhost:30001"}]
