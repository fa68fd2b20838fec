"""An upgrade from 0.8.0 keeps sharing the paths of the machine that the cluster's volumes name."""

import json

import pytest

from tests.cluster.simulated.cluster import SMALL

pytestmark = pytest.mark.costly

NODES = ("node-1", "node-2")


@pytest.fixture
def earlier(sim):
    """A cluster whose nodes have the records of 0.8.0. A pod on node-1 has used the machine's directory `used`."""
    sim.up(f"{SMALL} --nodes 2")
    for name in ("used", "template", "local", "custom", "provisioned"):
        (sim.directory / name).mkdir()
    for node, paths in zip(NODES, ({str(sim.directory / "used"): "machine"}, {}), strict=True):
        (sim.home.nodes / node).mkdir(parents=True, exist_ok=True)
        record_of(sim, node).write_text(json.dumps({"format": 1, "paths": paths}))
    return sim


def record_of(sim, node):
    return sim.home.nodes / node / "host-paths.json"


def shared(sim):
    """Return the shared paths, which both nodes must agree on."""
    first, second = (json.loads(record_of(sim, node).read_text())["shared"] for node in NODES)
    assert first == second
    return [sim.plain(path) for path in first]


def volumes(*paths):
    return {"volumes": [{"hostPath": {"path": str(path)}} for path in paths]}


def test_the_paths_of_all_objects_are_printed_once_and_stay_shared(earlier):
    directory = earlier.directory
    template = {"spec": volumes(directory / "template", directory / "missing", earlier.home.logs)}
    earlier.put("apps/v1/deployments", "web", spec={"template": template})
    earlier.put("persistentvolumes", "local", spec={"local": {"path": str(directory / "local")}})
    earlier.put(
        "persistentvolumes",
        "provisioned",
        metadata={"annotations": {"pv.kubernetes.io/provisioned-by": "balsa.dev/local-path"}},
        spec={"hostPath": {"path": str(directory / "provisioned")}},
    )
    definition = {
        "group": "shop.test",
        "names": {"plural": "databases"},
        "versions": [{"name": "v1", "served": True, "storage": True}],
    }
    earlier.answers["GET /apis/apiextensions.k8s.io/v1/customresourcedefinitions"] = page(
        {"spec": definition}
    )
    earlier.answers["GET /apis/shop.test/v1/databases"] = [
        page({"spec": {}}, token="next"),
        page({"spec": volumes(directory / "custom")}),
    ]
    output = earlier.balsa("up")
    assert shared(earlier) == ["TMP/custom", "TMP/local", "TMP/template", "TMP/used"]
    assert "stay shared with all nodes until you pass --reset mounts" in output
    assert all(f"  {path}\n" in output for path in shared(earlier))
    assert "stay shared" not in earlier.balsa("up")


def page(item, token=""):
    return 200, {"metadata": {"continue": token}, "items": [item]}


def test_a_failed_list_converts_no_node_so_that_the_next_upgrade_misses_no_path(earlier):
    earlier.put(
        "apps/v1/deployments", "web", spec={"template": {"spec": volumes(earlier.directory / "template")}}
    )
    earlier.answers["GET /apis/apps/v1/deployments"] = (500, {"message": "the store is unavailable"})
    output = earlier.balsa("up")
    assert "the upgrade cannot look for hostPaths in /apis/apps/v1/deployments" in output
    assert output.endswith("exit 1\n")
    earlier.answers.clear()
    earlier.balsa("up")
    assert shared(earlier) == ["TMP/template", "TMP/used"]


def test_a_reset_of_the_mounts_stops_the_sharing(earlier):
    earlier.balsa("up")
    assert "TMP/used is no longer shared with new pods" in earlier.balsa("up --reset mounts")
    assert shared(earlier) == []
