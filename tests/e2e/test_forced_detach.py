"""A disk that is detached under running containers can no longer be written from their node."""

import json
import re
from contextlib import suppress
from pathlib import Path

from tests.e2e.conftest import Cluster
from tests.support import builders, leftovers
from tests.support import kubectl as kubectls
from tests.support.kubectl import Kubectl
from tests.support.waiting import until

# Each loop writes its container's name to a file of the same name.
WRITERS = {
    "reopens": "while true; do echo reopens >>/data/reopens; sleep 0.1; done",
    "keeps-open": "exec 3>>/data/keeps-open; while true; do echo keeps-open >&3; sleep 0.1; done",
    "sub-path": "while true; do echo sub-path >>/data/sub-path; sleep 0.1; done",
}
FILES = ("/data/reopens", "/data/keeps-open", "/data/inner/sub-path")


def pod(name, node, scripts):
    containers = [
        builders.container(image="balsa.internal/host", command=["sh", "-c", script])
        | {
            "name": container,
            "volumeMounts": [
                {"name": "data", "mountPath": "/data", "subPath": "inner" if container == "sub-path" else ""}
            ],
        }
        for container, script in scripts.items()
    ]
    spec = {
        "nodeSelector": {"kubernetes.io/hostname": node},
        "containers": containers,
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
    }
    return json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})


def writable_mounts(disk):
    """Count the writable mounts of a disk at /data, in all processes."""
    found = set()
    for path in Path("/proc").glob("[0-9]*/mountinfo"):
        with suppress(OSError):
            found.update(re.findall(rf"^(\d+) .*/{disk}/data\S* /data rw", path.read_text(), re.MULTILINE))
    return len(found)


def test_a_node_loses_write_access_to_a_detached_disk(tmp_path):
    cluster = Cluster(tmp_path / "home")
    kubectl = Kubectl(kubectls.newest(), cluster.kubeconfig, tmp_path / "cache")
    claim = builders.claim("data")
    claim["spec"]["storageClassName"] = "balsa-disk"

    def run(name, node, scripts):
        kubectl("apply", "-f-", input=pod(name, node, scripts))
        kubectl("wait", "--for=condition=Ready", f"pod/{name}", "--timeout=90s")

    def warnings():
        return kubectl("events", "--for=pvc/data", "--types=Warning")

    try:
        cluster.balsa("up", "--nodes=2", "--stores=1", "--apiservers=1")
        kubectl("apply", "-f-", input=json.dumps(claim))
        run("old", "node-2", WRITERS)
        disk = kubectl("get", "pvc/data", "-o=jsonpath={.spec.volumeName}")
        until(lambda: kubectl.run("exec", "old", "--", "ls", *FILES).returncode == 0, "the first writes")
        assert writable_mounts(disk) == len(WRITERS)

        cluster.balsa("kill", "node-2", "--for=30m", "--no-wait")
        kubectl("delete", "pod/old", "--force", "--grace-period=0")
        kubectl("taint", "node", "node-2", "node.kubernetes.io/out-of-service:NoExecute")
        run("new", "node-1", {"idle": "sleep 3600"})
        assert writable_mounts(disk) == 1
        assert kubectl("exec", "new", "--", "head", "-qn1", *FILES).split() == list(WRITERS)
        report = until(warnings, "the Event", wanted=lambda text: "ForcedDetach" in text)
        assert "detached from node-2" in report
        assert "Processes killed" in report

        cluster.balsa("resume", "node-2")
        kubectl("taint", "node", "node-2", "node.kubernetes.io/out-of-service-")
        kubectl("delete", "pod/new", "--grace-period=1")
        run("back", "node-2", {"idle": "sleep 3600"})
        kubectl("exec", "back", "--", "rm", *FILES)
        assert "FencingFailed" not in warnings()
    finally:
        cluster.balsa("down", "--now", check=False)
    assert leftovers.of_cluster(cluster.home) == []
