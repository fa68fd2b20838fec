"""A ReadWriteOncePod volume is set up for one pod of a node at a time."""

import pytest

from balsa_node.agent.downward import NodeFacts
from balsa_node.agent.errors import MountError
from balsa_node.agent.volumes import single_pod
from balsa_node.agent.volumes.interface import Services
from balsa_node.agent.volumes.manager import VolumeManager

REFUSAL = "volume uses the ReadWriteOncePod access mode and is already in use by another pod"


def agent(root, mode):
    """Make the volume manager of a newly started agent."""

    async def claim(*_):
        return {"metadata": {"uid": "c"}, "spec": {"volumeName": "pv"}, "status": {"phase": "Bound"}}

    async def volume(name):
        source = {"path": str(root / "data"), "type": "DirectoryOrCreate"}
        spec = {"accessModes": [mode], "hostPath": source, "claimRef": {"uid": "c"}}
        return {"metadata": {"name": name}, "spec": spec}

    services = Services(None, None, claim, volume, lambda: NodeFacts("node-1", {}), tuple)
    return VolumeManager(root / "node", services)


def pod(uid, volumes=("data",)):
    spec = {
        "containers": [
            {"name": "c", "volumeMounts": [{"name": name, "mountPath": name} for name in volumes]}
        ],
        "volumes": [{"name": name, "persistentVolumeClaim": {"claimName": "c"}} for name in volumes],
    }
    return {"metadata": {"name": uid, "namespace": "default", "uid": uid}, "spec": spec}


async def test_a_second_pod_waits_for_the_first_even_after_a_restart_of_the_agent(tmp_path):
    await agent(tmp_path, "ReadWriteOncePod").set_up(pod("first"))
    restarted = agent(tmp_path, "ReadWriteOncePod")
    with pytest.raises(MountError, match=REFUSAL):
        await restarted.set_up(pod("second"))
    await restarted.set_up(pod("first"))
    await restarted.tear_down("first")
    await restarted.set_up(pod("second"))


async def test_one_pod_may_name_the_claim_twice(tmp_path):
    manager = agent(tmp_path, "ReadWriteOncePod")
    await manager.set_up(pod("first", ("a", "b")))
    assert manager.path("first", "a") == manager.path("first", "b") == tmp_path / "data"


async def test_pods_share_a_read_write_once_volume(tmp_path):
    manager = agent(tmp_path, "ReadWriteOnce")
    for uid in ("first", "second"):
        await manager.set_up(pod(uid))
        assert manager.path(uid, "data") == tmp_path / "data"


def test_a_csi_volume_is_identified_by_its_handle(tmp_path):
    def reserve(uid, handle):
        spec = {"accessModes": ["ReadWriteOncePod"], "csi": {"driver": "d", "volumeHandle": handle}}
        directory = tmp_path / uid / "volumes" / "kubernetes.io~claim" / "data"
        single_pod.reserve({"metadata": {"name": f"pv-of-{uid}"}, "spec": spec}, directory)

    reserve("first", "a")
    reserve("second", "b")
    with pytest.raises(MountError, match=REFUSAL):
        reserve("third", "a")
