"""A hostPath keeps its side, lies in the mounts of pods, and is reported; a node boots and is upgraded."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

import pytest

from node.agent import machine
from node.agent.errors import VolumeError
from node.agent.plugins.places import Places
from node.agent.volumes import host_path, node_paths, node_start, path_record, pod_files
from node.agent.volumes.manager import VolumeManager
from node.runtime import boot, leftovers
from node.runtime.interface import Mount
from node.runtime.process.pod_mounts import PodMounts, View
from tests.node.agent.test_volumes import Cluster, pod_with

FORMAT_1 = '{"format":1,"prefers_machine":true,"paths":{"/usr/share":"node","/usr/lib":"machine"}}'


@pytest.fixture
def places(tmp_path):
    (tmp_path / "node").mkdir()
    return Places(tmp_path / "node")


@pytest.fixture
def services(places):
    return replace(Cluster(places.root).manager._services, places=places, has_node_root=lambda: True)


def use(path, services) -> Path:
    return host_path.of_source({"path": str(path)}, services).path


def test_the_nodes_volume_stays_when_the_machine_gains_the_path(tmp_path, services):
    own = use(data := tmp_path / "data", services)
    for each in (own / "inner", data / "inner", data / "other"):
        each.mkdir(parents=True)
    found = [use(each, services) for each in (data, data / "inner", data / "other", tmp_path)]
    assert found == [own, own / "inner", data / "other", tmp_path]


def test_a_file_that_comes_late_is_not_hidden_by_an_empty_directory(tmp_path, services):
    use(file := tmp_path / "docker.sock", services)
    file.touch()
    assert use(file, services) == file


@pytest.mark.parametrize("is_system", [False, True])
def test_the_machines_folder_is_made_again_unless_it_is_a_system_path(
    tmp_path, services, monkeypatch, is_system
):
    (data := tmp_path / "data").mkdir()
    use(data, services).rmdir()
    monkeypatch.setattr(node_paths, "SYSTEM", (str(tmp_path),) if is_system else ())
    assert (use(data, services) == data, data.exists()) == (not is_system, not is_system)


def test_format_1_is_read_and_a_newer_one_refused(places, services):
    (file := places.root / "host-paths.json").write_text(FORMAT_1)
    found = [host_path.find(each, services).node_path for each in ("/usr/share", "/usr/lib", "/etc", "/proc")]
    assert found == ["/usr/share", "", "", "/proc"]
    file.write_text('{"format":2}')
    node_start.prepare(places)
    with pytest.raises(VolumeError, match="damaged or of a newer Balsa"):
        host_path.find("/etc", services)


def test_the_record_forgets_the_oldest_path(places, monkeypatch):
    monkeypatch.setattr(path_record, "_MAX_PATHS", 2)
    for path, side in (("/a", "node"), ("/b", "node"), ("/c", "node"), ("/c", "machine")):
        path_record.add(places.root, path, side)
    assert path_record.read(places.root).paths == {"/b": "node", "/c": "node"}


@pytest.mark.parametrize("release", ["new", "0.4.0", "0.5.0"])
def test_only_an_early_cluster_writes_to_system_paths(tmp_path, places, services, release):
    if release != "new":
        (places.root / "runtime").mkdir()
    if release == "0.5.0":
        pod_files.lay_out(places)
    (own := Path(f"{places.host}{tmp_path}/data/written")).mkdir(parents=True)
    (added := Places(tmp_path / "added")).root.mkdir()
    for each in (places, places, added):
        node_start.prepare(each, places.root)
        found = host_path.find("/etc", replace(services, places=each))
        assert found.node_path == ("" if release == "0.4.0" else "/etc")
    (tmp_path / "data").mkdir()
    assert use(tmp_path / "data", services) == own.parent


@pytest.mark.parametrize("event", ["agent restart", "upgrade", "power off", "machine reboot"])
def test_only_a_boot_empties_run_and_changes_the_boot_id(tmp_path, places, monkeypatch, event):
    if event == "upgrade":
        monkeypatch.setattr(leftovers, "keepers", lambda _: [os.getpid()])
    else:
        node_start.prepare(places)
    (lock := places.host / "run/lock").mkdir(parents=True)
    before = machine.measure(places.root).boot_id
    if event == "power off":
        leftovers.end_pods(places.root)
    elif event == "machine reboot":
        (tmp_path / "id").write_text("another")
        monkeypatch.setattr(boot, "_OF_MACHINE", tmp_path / "id")
    node_start.prepare(places)
    stays = event in ("agent restart", "upgrade")
    assert (lock.exists(), machine.measure(places.root).boot_id == before) == (stays, stays)


@pytest.mark.parametrize("view", PodMounts._fields)
async def test_a_path_is_made_in_a_pods_mount_and_never_behind_its_links(tmp_path, places, services, view):
    bucket, root = tmp_path / "bucket", tmp_path / "view"
    (seen := Path(f"{root}{bucket}")).mkdir(parents=True)
    (seen / "link").symlink_to(tmp_path)
    services = replace(services, pod_mounts=lambda: PodMounts(**{view: View(root, (str(bucket),))}))
    manager, pod = (
        VolumeManager(places.root, services),
        pod_with({"hostPath": {"path": f"{bucket}/a"}}, subPath="b"),
    )
    await manager.set_up(pod)
    manager.mounts(pod, pod["spec"]["containers"][0], {})
    assert [each.exists() for each in (seen / "a/b", bucket, places.host)] == [True, False, False]
    assert use(bucket / "link/new", services).is_relative_to(places.host)
    assert not (tmp_path / "new").exists()


@pytest.mark.parametrize(
    ("path", "read_only", "has_root", "is_reported"),
    [
        ("/etc", False, True, True),
        ("/run", False, True, True),
        ("/etc", True, True, False),
        ("/etc", False, False, False),
        *(
            (each, False, True, False)
            for each in ("/proc", "/tmp", "/no/such", "/var/log", "/var/lib/kubelet")
        ),
    ],
)
def test_an_event_says_where_writes_stay_in_the_node(services, path, read_only, has_root, is_reported):
    messages = []
    services = replace(
        services, warn=lambda *event: messages.append(event[2]), has_node_root=lambda: has_root
    )
    found = host_path.find(path, services)
    host_path.report(
        {}, Mount("/v", str(found.path), read_only, found.of_node, node_path=found.node_path), services
    )
    assert [each.endswith(f"--mounts {path}:{path}") for each in messages] == ([True] if is_reported else [])
