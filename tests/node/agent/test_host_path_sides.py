"""A hostPath keeps its side, lies in the mounts of pods, and is reported; a node boots and is upgraded."""

from __future__ import annotations

import os
import threading
from dataclasses import replace
from pathlib import Path

import pytest

from node.agent import machine
from node.agent.errors import VolumeError
from node.agent.plugins.places import Places
from node.agent.volumes import host_mounts, host_path, node_paths, node_start, path_record, pod_files
from node.agent.volumes.interface import Volume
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


@pytest.fixture
def system(tmp_path, monkeypatch):
    """Return a folder that counts as the machine's only system path."""
    (path := tmp_path / "usr").mkdir()
    monkeypatch.setattr(node_paths, "SYSTEM", (str(path),))
    return path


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


@pytest.mark.parametrize("kind", ["FileOrCreate", "DirectoryOrCreate"])
@pytest.mark.parametrize("has_root", [False, True])
def test_a_file_that_comes_late_hides_no_data_of_the_node(tmp_path, services, kind, has_root):
    services, path = replace(services, has_node_root=lambda: has_root), tmp_path / "data"
    own = host_path.of_source({"path": str(path), "type": kind}, services).path
    (own / "file" if own.is_dir() else own).write_text("of a pod")
    path.touch()
    assert use(path, services) == own != path


def test_the_machines_folder_stays_when_the_node_gains_the_path(tmp_path, services):
    own = use(tmp_path / "data", services)
    (inner := tmp_path / "data/inner").mkdir(parents=True)
    use(inner, services)
    (own / "inner").symlink_to(tmp_path)
    assert use(inner, services) == inner


def test_the_machines_folder_stays_when_the_rules_would_replace_it(tmp_path, services, monkeypatch):
    (data := tmp_path / "data").mkdir()
    use(data, services)
    monkeypatch.setattr(node_paths, "_OF_NODE_SOFTWARE", (str(data),))
    assert use(data, services) == data


@pytest.mark.parametrize(("has_root", "is_replaced"), [(True, False), (False, False), (True, True)])
def test_a_system_path_that_comes_late_is_shown_only_through_the_nodes_root(
    system, services, monkeypatch, has_root, is_replaced
):
    services, path = replace(services, has_node_root=lambda: has_root), system / "tool"
    monkeypatch.setattr(node_paths, "_OF_NODE_SOFTWARE", (str(path),) if is_replaced else ())
    own = use(path, services)
    path.mkdir()
    expected = (
        Volume(path, node_path=str(path)) if has_root and not is_replaced else Volume(own, of_node=True)
    )
    assert host_path.find(str(path), services) == expected


def test_a_project_inside_a_system_path_of_the_node_is_the_machines(system, services, monkeypatch):
    (use(system / "local", services) / "src").mkdir()
    (project := system / "local/src").mkdir(parents=True)
    monkeypatch.setattr(node_paths, "_SOURCE_CODE", (str(project),))
    assert host_path.find(str(project), services) == Volume(project)


@pytest.mark.parametrize("path", ["/", "/proc", "/var/log/pods", "/mounted"])
def test_a_path_whose_side_is_fixed_is_not_recorded(tmp_path, places, services, path):
    use(path, replace(services, host_mounts=host_mounts.parse("project:/mounted", tmp_path)))
    assert path_record.read(places.root) is None


def test_a_link_in_place_of_a_system_path_makes_nothing_on_the_machine(
    tmp_path, system, places, services, monkeypatch
):
    (path := system / "cni").mkdir()
    monkeypatch.setattr(node_paths, "_OF_NODE_SOFTWARE", (str(path),))
    (own := use(path, services)).rmdir()
    own.symlink_to(new := tmp_path / "new")
    assert (use(path, services), new.exists()) == (Path(f"{places.host}{new}"), False)


def test_a_mount_of_the_nodes_files_stays_read_only_behind_a_link(places, services):
    (places.host / "first").mkdir(parents=True)
    (link := places.host / "current").symlink_to("first")
    services = replace(services, host_mounts=host_mounts.parse(".:/files:ro", places.host))
    assert host_path.find("/files/current", services) == Volume(link, read_only=True, in_read_only_mount=True)


@pytest.mark.parametrize("prefers_machine", [False, True])
def test_an_upgrade_finds_the_topmost_paths_with_data_of_pods(tmp_path, places, monkeypatch, prefers_machine):
    own = Path(f"{places.host}{tmp_path}")
    for name in ("run", "cni", "home", "dev", "missing"):
        (own / name).mkdir(parents=True)
        (own / name / "file").touch()
    for name in ("run", "cni", "home", "dev"):
        (tmp_path / name).mkdir()
    (own / "empty").mkdir()
    (own / "link").symlink_to("missing")
    monkeypatch.setattr(node_paths, "_OF_KERNEL", (f"{tmp_path}/dev",))
    monkeypatch.setattr(node_paths, "_OF_ROOT", (f"{tmp_path}/run",))
    monkeypatch.setattr(node_paths, "_OF_NODE_SOFTWARE", (f"{tmp_path}/run", f"{tmp_path}/cni"))
    expected = ["cni/file" if prefers_machine else "cni", "home/file", "missing", "run/file"]
    found = node_paths.NodePaths(places).written(prefers_machine)
    assert sorted(found) == [str(tmp_path / each) for each in expected]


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


def test_a_path_in_a_pods_mount_is_not_made_on_the_machine_afterwards(tmp_path, places, services):
    bucket = tmp_path / "bucket"
    mounts = PodMounts(in_machine=View(tmp_path / "view", (str(bucket),)))
    assert use(bucket, replace(services, pod_mounts=lambda: mounts)) == bucket
    assert (use(bucket, services), bucket.exists()) == (Path(f"{places.host}{bucket}"), False)


def test_a_file_in_a_pods_mount_is_made_only_there(tmp_path, places, services):
    bucket, root = tmp_path / "bucket", tmp_path / "view"
    bucket.mkdir()
    (seen := Path(f"{root}{bucket}")).mkdir(parents=True)
    services = replace(services, pod_mounts=lambda: PodMounts(in_root=View(root, (str(bucket),))))
    host_path.of_source({"path": f"{bucket}/file", "type": "FileOrCreate"}, services)
    assert [each.exists() for each in (seen / "file", bucket / "file", places.host)] == [True, False, False]


def test_a_link_in_a_drivers_mount_makes_nothing_on_the_machine(tmp_path, places, services):
    point, root, new = "/var/lib/kubelet/plugins/disk", tmp_path / "view", tmp_path / "new"
    (seen := Path(f"{root}{point}")).mkdir(parents=True)
    (seen / "link").symlink_to(tmp_path)
    services = replace(services, pod_mounts=lambda: PodMounts(in_root=View(root, (point,))))
    assert (use(f"{point}/link/new", services), new.exists()) == (Path(f"{places.host}{new}"), False)


@pytest.mark.parametrize("has_mounts", [False, True])
async def test_only_mounts_of_pods_move_the_set_up_off_the_event_loop(tmp_path, services, has_mounts):
    threads = set()

    class Watched(View):
        def reach(self, path):
            threads.add(threading.current_thread())
            return super().reach(path)

    view = Watched(tmp_path / "view", (str(tmp_path),) if has_mounts else ())
    await host_path.provide(
        {"path": str(tmp_path)}, replace(services, pod_mounts=lambda: PodMounts(view, view))
    )
    assert [each is threading.current_thread() for each in threads] == [not has_mounts]


async def test_a_node_without_directories_of_its_own_uses_the_machines_silently(tmp_path, services):
    events, new = [], tmp_path / "new"
    services = replace(services, places=None, warn=lambda *event: events.append(event))
    found = await host_path.provide({"path": str(new)}, services)
    assert (found, new.is_dir(), host_path.reach(found, services)) == (Volume(new), True, None)
    host_path.report({}, Mount("/v", str(new), of_node=True), services)
    assert not events


def test_an_event_tells_hidden_files_from_writes_that_stay(places, services):
    messages = []
    services = replace(services, warn=lambda *event: messages.append(event[2]))
    host_path.report({}, Mount("/v", str(places.host / "etc"), read_only=True, of_node=True), services)
    host_path.report({}, Mount("/v", "/", node_path="/"), services)
    hidden, written = messages
    assert hidden.startswith("/etc is the node's own")
    assert written.startswith("what the pod writes to / stays")
    assert written.endswith("--mounts PATH:PATH")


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


def test_the_first_boot_keeps_what_a_saved_cluster_or_an_earlier_release_had_below_run(places):
    (kept := places.host / "run/data").mkdir(parents=True)
    node_start.prepare(places)
    assert kept.exists()
