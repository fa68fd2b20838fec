"""Load balancers while the first machine is away, and what stays that machine's alone."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network

import pytest

from cluster.errors import ClusterError
from cluster.lifecycle import changes, up
from cluster.lifecycle.changes import ChangeRequest
from cluster.machines import load_balancers
from cluster.machines.load_balancers import StandIn
from control_plane.api.load_balancers import elsewhere, ingress
from control_plane.client.gvr import LEASES, SERVICES
from tests.cluster.machines.test_server_agent import running
from tests.waiting import eventually

CLOUD = "cloud-controller-manager"


@pytest.fixture
def two(site, monkeypatch):
    first, second = site.grow(2)
    (second.home.pki / f"{CLOUD}.kubeconfig").write_bytes(second.home.admin.read_bytes())
    monkeypatch.setattr(load_balancers, "Client", lambda *_, **__: site.api.client())
    monkeypatch.setattr(load_balancers, "INTERVAL_S", 0.005)
    return first, second


def expose(site, name: str, port: int, **more) -> None:
    spec = {"type": "LoadBalancer", "ports": [{"port": port, "protocol": "TCP"}]}
    site.api.create(SERVICES, {"metadata": {"name": name, "namespace": "default"}, "spec": spec, **more})


def balancer(site, name: str) -> list[dict]:
    return ingress(site.api.get(SERVICES, name, "default"))


def holder(site) -> str:
    return (site.api.get(LEASES, CLOUD, "kube-system") or {"spec": {}})["spec"].get("holderIdentity") or ""


async def test_another_machine_gives_addresses_until_the_first_one_is_back(site, two):
    first, second = two
    addresses, first.runs = IPv4Network(second.spec.load_balancer_range), False
    moved = {"port": 28080, "protocol": "TCP", "error": elsewhere(38080)}
    earlier = [{"ip": str(addresses[1]), "ipMode": "Proxy", "ports": [moved]}]
    expose(site, "earlier", 28080, status={"loadBalancer": {"ingress": earlier}})
    async with running(StandIn(second.home, lambda: second.spec).run()):
        await eventually(lambda: site.api.get(SERVICES, "earlier", "default")["metadata"].get("finalizers"))
        expose(site, "new", 28081)
        await eventually(lambda: balancer(site, "new"))
        assert IPv4Address(balancer(site, "new")[0]["ip"]) == addresses[2]
        assert (holder(site), balancer(site, "earlier")) == ("m2/machine-agent-1", earlier)
        first.runs = True
        await eventually(lambda: not holder(site))


async def test_a_machine_stands_in_only_for_a_cloud_that_is_away(site, two):
    async def is_needed(spec) -> bool:
        return bool(await StandIn(second.home, lambda: spec)._range_to_serve())

    first, second = two
    alone = replace(second.spec, servers=second.spec.servers[1:])
    assert [await is_needed(each) for each in (first.spec, second.spec, alone)] == [False, False, True]
    assert not await is_needed(replace(alone, load_balancer_range="")), "the cloud was turned off"


async def test_a_missing_kubeconfig_is_logged_and_tried_again(site, two, caplog):
    first, second = two
    first.runs, path = False, second.home.pki / f"{CLOUD}.kubeconfig"
    away = path.rename(path.with_name("away"))
    async with running(StandIn(second.home, lambda: second.spec).run()):
        await eventually(lambda: "cannot stand in" in caplog.text)
        away.rename(path)
        await eventually(lambda: holder(site))


def test_what_only_the_first_machine_has_is_refused_elsewhere_with_a_remedy(site):
    _, second = site.grow(2)
    for line in ("cloud ls", "cloud fault load-balancer --delay 1s"):
        assert "the local cloud is that of the first machine, m1; type this command there" in second.balsa(
            line
        )
    with pytest.raises(ClusterError, match=r"--nodes: only the cluster's first .* `balsa join` on another"):
        changes.apply(second.spec, ChangeRequest({"nodes": 2}))
    request = ChangeRequest({"etcd_servers": "http://127.0.0.1:1"}, move_data=True)
    with pytest.raises(ClusterError, match=r"needs the first machine .* `balsa save`"):
        up._choose_store(second.home, request, None)
    site.machines[0].balsa("leave")
    assert "the local cloud has left with the first machine" in second.balsa("cloud ls")
