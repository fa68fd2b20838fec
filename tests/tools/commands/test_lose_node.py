"""`balsa kill NODE --whole-node`, on a simulated machine. tests/e2e/test_lost_node.py follows real pods."""

import json

import pytest

from tests.cluster.simulated.cluster import SMALL

pytestmark = pytest.mark.costly


@pytest.fixture
def cluster(sim):
    sim.up(f"{SMALL} --nodes 2")
    return sim


def test_a_plain_kill_says_that_the_pods_keep_running(cluster):
    output = cluster.balsa("kill node-2")
    assert "the pods keep running" in output
    assert "balsa kill node-2 --whole-node --skip-waits" in output
    assert "pods" not in cluster.balsa("pause node-1")


def test_a_refused_loss_kills_nothing(cluster):
    before = cluster.processes.names()
    for flags, refusal in {
        "node-1 --skip-waits": "needs --whole-node",
        "node-1 store-1 --whole-node": "store-1 is not one",
        "node-1 node-3 --whole-node": "there is no process 'node-3'",
        "node-1 m2/node-1 --whole-node": "only on this machine's nodes",
        "node-1 --whole-node --signal TERM": "cannot be used with --signal TERM",
        "node-1 --whole-node --skip-waits --no-wait": "cannot be used with --no-wait",
    }.items():
        assert refusal in cluster.balsa(f"kill {flags}"), flags
    assert cluster.processes.names() == before


def test_each_lost_node_stays_down_until_it_is_resumed(cluster):
    assert "`balsa resume node-1 node-2` brings" in cluster.balsa("kill node --whole-node --no-wait")
    cluster.clock.sleep(60)
    assert cluster.balsa("resume node-2") == "resumed node-2\n"
    cluster.clock.sleep(1)
    assert [name for name in cluster.processes.names() if name.startswith("node")] == ["node-2"]


def test_a_lost_node_is_not_reported_as_restarting(cluster):
    cluster.balsa("kill node-2 --whole-node --no-wait")
    for command in ("kill node-2", "kill node-2 --for 5s", "pause node-2"):
        assert "node-2 is not running (held down)" in cluster.balsa(command), command


@pytest.mark.parametrize("flags", ["--whole-node", "--for 1h"])
def test_a_new_instance_does_not_inherit_the_fault_that_held_its_node_down(cluster, flags):
    cluster.balsa(f"kill node-2 {flags} --no-wait")
    cluster.balsa("cloud stop node-2")
    assert cluster.balsa("cloud start node-2").endswith("node-2 is on\n")
    rows = json.loads(cluster.balsa("status -o json"))["processes"]
    assert [row["faults"] for row in rows if row["name"] == "node-2"] == [[]]


def test_the_report_ends_when_the_node_is_back(cluster):
    output = cluster.balsa("kill node-2 --whole-node --for 5s")
    assert "Kubernetes waits 50 s for a node's heartbeat." in output
    assert output.endswith("the loss has ended, and the report with it\n")


def test_the_report_gives_up_if_no_controller_notices_the_loss(cluster):
    output = cluster.balsa("kill node-2 --whole-node --wait")
    assert "no controller manager has marked node-2 as NotReady" in output
    assert output.endswith("`balsa resume node-2` brings the node back\nexit 1\n")
