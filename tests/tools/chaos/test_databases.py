"""A database that the user has not named keeps its pods, if it would lose its data with them."""

import pytest

from balsa_launcher.client import ClusterClient
from balsa_tools.chaos import databases
from tests.tools.chaos.test_run import cluster, run  # noqa: F401

# ruff: noqa: F811 - the fixture is imported
CLAIM = {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}


def deploy(sim, name, node="node-1", container=(), spec=(), owner="ReplicaSet"):
    labels = {"app": name, "pod-template-hash": "x"}
    containers = [{"name": "c", "image": "app", **dict(container)}]
    template = {"metadata": {"labels": labels}, "spec": {"containers": containers, **dict(spec)}}
    workload = {"replicas": 1, "selector": {"matchLabels": {"app": name}}, "template": template}
    sim.put("apps/v1/deployments", name, kind="Deployment", spec=workload)
    sim.put("services", name, spec={"selector": {"app": name}, "ports": [{"port": 80}]})
    metadata = {
        "labels": labels,
        "ownerReferences": [{"controller": True, "kind": owner, "name": f"{name}-x"}],
    }
    status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
    sim.put("pods", f"{name}-1", metadata=metadata, spec=template["spec"] | {"nodeName": node}, status=status)


@pytest.mark.parametrize(
    ("name", "fields", "is_endangered"),
    [
        ("orders", {}, False),
        ("shop-db", {}, True),
        ("orders", {"container": {"image": "example.com/postgres:17"}}, True),
        ("orders", {"container": {"ports": [{"containerPort": 6379}]}}, True),
        ("orders", {"owner": "StatefulSet"}, True),
        (
            "db",
            {"container": {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}, "spec": CLAIM},
            False,
        ),
    ],
)
def test_which_pods_count(cluster, name, fields, is_endangered):
    deploy(cluster, name, **fields)
    client = ClusterClient(cluster.home, cluster.spec)
    assert list(databases.lost_with_nodes(client, "default", [])) == (["node-1"] if is_endangered else [])


@pytest.mark.parametrize(("target", "is_restarted"), [("deployment/web", False), ("namespace/default", True)])
def test_a_database_is_restarted_only_if_the_run_names_it(cluster, target, is_restarted):
    deploy(cluster, "web", container={"args": ["db:80", "orders:80"]})
    deploy(cluster, "db")
    deploy(cluster, "orders")
    planned = cluster.balsa(f"chaos {target} --dry-run")
    assert "pod-restart service/orders" in planned
    assert ("pod-restart service/db" in planned) == is_restarted


@pytest.mark.costly
def test_the_node_of_a_database_is_not_lost(cluster):
    deploy(cluster, "web")
    deploy(cluster, "db")
    output = run(cluster, "--rounds 1 --fault 'node-loss hosting=deployment/web spare-dependencies'")
    assert "was left out: deployment/db may keep data outside a persistent volume" in output
