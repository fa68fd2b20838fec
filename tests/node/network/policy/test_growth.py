"""A pod costs NetworkPolicies as much beside 10 n others as beside n, and a kept table decides like a new one."""

from __future__ import annotations

import asyncio
import random
from ipaddress import IPv4Address
from itertools import product

import pytest

from control_plane.client import gvr
from control_plane.client.informer import InformerFactory
from node.ingress.policies import Policies
from node.network.fabric import Fabric
from node.network.netfilter import connections
from node.network.policy.model import Pod
from node.network.policy.table import Table
from node.proxy.rules import Backend
from tests.growth import assert_no_growth, counted_lines
from tests.node.network.fake_nftables import RST
from tests.node.network.policy.test_enforcer import FAR, Node
from tests.node.proxy.test_packets import FOUR

FEW = 5


def add_application(node: Node, namespace: str, number: int, app: str) -> None:
    if node.api.get(gvr.NAMESPACES, namespace) is None:
        node.api.create(gvr.NAMESPACES, {"metadata": {"name": namespace}})
    metadata = {"namespace": namespace, "name": f"p{number}", "labels": {"app": app}}
    node.addresses = {**FOUR, "last": f"10.244.3.{number}"}
    status = {"podIP": node.addresses["last"]}
    node.api.create(gvr.PODS, {"metadata": metadata, "spec": {"containers": []}, "status": status})
    own = {"podSelector": {"matchLabels": {"app": f"app-{number}"}}}
    spec = {**own, "ingress": [{"from": [own]}]}
    node.api.create(gvr.NETWORK_POLICIES, {"metadata": metadata, "spec": spec})


@pytest.mark.slow
@pytest.mark.parametrize("spaces", [1, 1000])
async def test_a_client_that_comes_and_goes(networks, virtual_time, monkeypatch, spaces: int) -> None:
    monkeypatch.setattr(connections, "HERE", networks.directory)
    Fabric.create(networks.directory)
    node = Node(networks, FOUR)
    await node.network.start()
    await node.network.setup_pod("own")
    await node.start()
    informers = InformerFactory(node.api.client())
    of_ingress = Policies(informers, lambda: None)
    await informers.start()
    await node.isolate("ingress", {"from": [FAR]})

    def outcomes() -> tuple:
        is_forwarded = of_ingress.admits(node.addresses["last"], Backend(FOUR["own"], 1))
        return (
            node.send("last", "own:1"),
            node.send("own", "last", "forward", "node/a", flags=RST),
            is_forwarded,
        )

    costs = []
    for *others, last in (range(1, FEW), range(FEW, 10 * FEW)):
        for number in others:
            add_application(node, f"space-{number}" if number % spaces else "x", number, f"app-{number}")
        await asyncio.sleep(1)
        assert outcomes() == ("reset", "accept", False)
        with counted_lines() as lines:
            add_application(node, "x", last, "far")
            await asyncio.sleep(1)
            assert outcomes() == ("accept", "accept", True)
            node.api.delete(gvr.PODS, f"p{last}", "x")
            await asyncio.sleep(1)
            assert outcomes() == ("reset", "drop", False)
        costs.append(lines)
    await node.stop()
    await informers.stop()
    assert_no_growth(*costs)


@pytest.mark.slow
def test_a_table_that_is_kept_decides_like_a_new_one() -> None:
    draw, addresses = random.Random(1), [IPv4Address(f"10.244.0.{each}") for each in range(4)]

    def selector() -> dict:
        expression = {"key": "is", "operator": draw.choice(["In", "NotIn"]), "values": ["a"]}
        return draw.choice([{}, {"matchLabels": {"is": "b"}}, {"matchExpressions": [expression]}])

    def rule(side: str) -> list[dict]:
        kinds = draw.sample(["podSelector", "namespaceSelector"], draw.randint(1, 2))
        peers = draw.choice([[], *3 * [[{kind: selector() for kind in kinds}]]])
        return [{side: peers, "ports": draw.choice([[], [{"port": "web"}]])}]

    kept, pods, policies, namespaces = Table((), (), {}), {}, {}, {}
    for _ in range(300):
        space, labels, is_there = draw.choice("xy"), {"is": draw.choice("ab")}, draw.random() < 0.8
        match draw.choice(["pod", "pod", "policy", "namespace"]):
            case "pod":
                at, ports = draw.choice(addresses), {("web", "TCP"): draw.choice([80, 81])}
                pods[at] = Pod(space, "p", at, labels, ports) if is_there else None
                kept.put_pod(at, pods[at])
            case "policy":
                spec = {"podSelector": selector(), "ingress": rule("from"), "egress": rule("to")}
                policies[space] = {"metadata": {"namespace": space}, "spec": spec} if is_there else None
                kept.put_policy(space, policies[space])
            case "namespace":
                namespaces[space] = labels if is_there else None
                kept.put_namespace(space, namespaces[space])
        there = {name: each for name, each in namespaces.items() if each}
        new = Table(filter(None, policies.values()), filter(None, pods.values()), there)
        for pair in product(map(str, addresses), repeat=2):
            assert kept.admits(*pair, "TCP", 80) == new.admits(*pair, "TCP", 80)


def test_of_two_pods_with_one_address_the_later_counts_while_it_is_there() -> None:
    address, spec = IPv4Address("10.244.0.1"), {"podSelector": {"matchLabels": {"is": "closed"}}}
    table = Table([{"metadata": {"namespace": "x"}, "spec": spec}], (), {})
    steps = [("old", "closed", False), ("new", "open", True), ("old", "closed", True), ("new", None, False)]
    for number, (name, label, is_admitted) in enumerate(steps):
        table.put_pod(name, label and Pod("x", name, address, {"is": label, "step": str(number)}))
        assert table.admits("192.0.2.1", str(address), "TCP", 80) == is_admitted
