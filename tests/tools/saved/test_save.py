"""What `balsa save` says while it writes its file, and what it leaves when it cannot."""

import errno
import io
import json
import os
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from balsa_control_plane.api import machines
from balsa_control_plane.api.machines import Server
from balsa_launcher import health
from balsa_launcher.cluster_spec import Identity
from balsa_launcher.errors import ClusterError
from balsa_launcher.home import Home
from balsa_launcher.lifecycle.progress import Progress
from balsa_launcher.state import pod_rights, spec_file, unfinished_restore
from balsa_node.agent.volumes import path_record
from balsa_node.images.store import Store
from balsa_tools.saved import file, freeze, objects, save
from balsa_tools.snapshots.restore import State
from tests.node.images.build import Image, layer
from tests.node.images.packed_support import load
from tests.support.mishaps import obeying_modes


def test_a_full_disk_names_the_file_and_keeps_the_earlier_one(tmp_path):
    path = tmp_path / "shop.balsa"
    path.write_bytes(file.HEAD)
    with (
        pytest.raises(ClusterError, match=r"shop\.balsa: No space .*nothing was saved"),
        save._write_through_draft(path),
    ):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    assert (list(tmp_path.iterdir()), path.read_bytes()) == ([path], file.HEAD)


def test_a_dash_does_not_become_a_file_with_secrets(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ClusterError, match="standard output"), save._write_through_draft(Path("-")):
        pass
    assert list(tmp_path.iterdir()) == []


def test_nothing_is_there_until_the_file_is_whole(tmp_path):
    path = tmp_path / "shop.balsa"
    with save._write_through_draft(path) as out:
        out.write(b"whole")
        assert list(tmp_path.iterdir()) == []
    assert (list(tmp_path.iterdir()), path.read_bytes()) == ([path], b"whole")
    assert path.stat().st_mode & 0o777 == 0o600


def test_progress_is_shown_every_four_mib() -> None:
    shown: list[str] = []
    meter = save._Meter(SimpleNamespace(waiting=shown.append), "volumes")
    for size_bytes in (3 * 2**20, 2**20 - 1, 1, 3 * 2**20, 10 * 2**20, 2**20):
        meter(size_bytes)
    assert shown == ["volumes: 4 MiB", "volumes: 17 MiB"]


def test_a_named_draft_is_new_and_private(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(save, "_O_TMPFILE", os.O_DIRECTORY)  # what a kernel without it makes of the flag
    with os.fdopen(save._open_draft(tmp_path / "draft"), "r+b", buffering=0) as file:
        for text in (b"one ", b"two"):
            file.write(text)
            file.seek(0)
        assert file.read() == b"one two"
    assert (tmp_path / "draft").stat().st_mode == 0o100600
    with pytest.raises(FileExistsError):
        save._open_draft(tmp_path / "draft")


def test_another_file_is_not_replaced_and_another_error_is_not_hidden(tmp_path: Path) -> None:
    (tmp_path / "notes").write_text("mine")
    with (
        pytest.raises(ClusterError, match="is not a saved cluster"),
        save._write_through_draft(tmp_path / "notes"),
    ):
        pass
    with pytest.raises(PermissionError), save._write_through_draft(tmp_path / "new"):
        raise PermissionError(errno.EACCES, "a volume is closed")
    assert [path.read_text() for path in tmp_path.iterdir()] == ["mine"]


def stored(resource: str, name: str, labels: dict | None = None, **spec: object) -> dict[bytes, bytes]:
    value = {"apiVersion": "v1", "kind": "K", "metadata": {"name": name, "labels": labels}, "spec": spec}
    return {f"/registry/{resource}/{name}".encode(): json.dumps(value).encode()}


def volume_on(node: str) -> dict[bytes, bytes]:
    terms = [{"matchExpressions": [{"operator": "In", "values": [node]}]}]
    return stored("persistentvolumes", f"of-{node}", nodeAffinity={"required": {"nodeSelectorTerms": terms}})


@pytest.mark.parametrize(
    ("number", "nodes", "missing"),
    [(0, 2, ["m2;", "of-m2 on m2"]), (1, 1, ["of-node-1 on node-1", "disks disk", "m2;", "of-m2 on m2"])],
    ids=["on the first machine", "on a joined one"],
)
def test_a_file_names_the_data_that_other_machines_have(number: int, nodes: int, missing: list[str]) -> None:
    servers = (Server("m1", "192.0.2.1", 0, "a"), Server("m2", "192.0.2.2", 1, "b"))
    spec = spec_file.create(listen=f"{servers[number].address}:6443", stores=1, nodes=2 - 2 * number)
    spec = replace(spec, machine=Identity(servers[number].name, number, servers[number].uid), servers=servers)
    values = stored("minions", "node-1") | stored("minions", "m2", {machines.JOINED: "true"})
    values |= volume_on("node-1") | volume_on("m2")
    state = State(1, values | stored("persistentvolumes", "disk", csi={"driver": "disk.balsa.dev"}))
    lines = list(save._omissions_on_other_machines(spec, state))
    assert [part for part, line in zip(missing, lines, strict=True) if part not in line] == []
    counts = save._of_one_machine(spec, state).counts
    assert (counts["stores"], counts["nodes"]) == (3, nodes)


def test_a_joined_machine_that_is_left_alone_saves_a_cluster_with_nodes() -> None:
    spec = replace(spec_file.create(nodes=0), machine=Identity("m2", 1, "b"))
    assert save._of_one_machine(spec, State(1, {})).counts["nodes"] == spec_file.create().counts["nodes"]
    assert list(save._omissions_on_other_machines(spec, State(1, {}))) == []


@pytest.mark.costly
@pytest.mark.parametrize("missing", ["", "its configuration", "its layer"])
async def test_a_layer_is_saved_once_for_all_images(tmp_path: Path, missing: str) -> None:
    (store := Store(tmp_path / "images")).create()
    image = Image([layer(("a", b"x"))])
    await load(store, tmp_path, image, "shop:dev")
    if missing:  # of the archive from which it was loaded
        (
            store.packed_layer(*store.diff_ids(image.id))
            if "layer" in missing
            else store.packed_config(image.id)
        ).unlink()
    with (tmp_path / "file").open("a+b") as out:
        layers = save._Layers(store, out, save._Meter(SimpleNamespace(), ""))
        first, second = (layers.image(image.id, []).layers for _ in range(2))
        assert (first, first[0].size_bytes) == (second, file.end(out))
        assert (layers.image(image.id, []).config == image.blobs[image.id]) != bool(missing)


class Running:
    """A cluster whose store has `values` at `revision`. `freezes` counts how often its pods stood still."""

    def __init__(self, directory: Path, patch: pytest.MonkeyPatch) -> None:
        self.home = Home(directory / "home")
        self.path = directory / "saved"
        self.spec = spec_file.create()
        self.values = {}
        self.revision = 5
        self.freezes = []
        patch.setenv("BALSA_IMAGES", str(directory / "images"))
        patch.setattr(health, "require", lambda *_, **__: None)
        patch.setattr(
            health, "guarded", lambda *_, **__: (State(self.revision, self.values), save._OwnPart())
        )
        patch.setattr(pod_rights, "call", lambda work: work())
        patch.setattr(freeze, "frozen", lambda home: nullcontext(self.freezes.append(home)))

    def save(self) -> tuple[save.Summary, file.Index]:
        return save.save(self.home, self.spec, self.path, Progress(io.StringIO(), 0)), file.read(
            self.path
        ).index


@pytest.fixture
def running(tmp_path, monkeypatch) -> Running:
    return Running(tmp_path, monkeypatch)


def test_a_plain_cluster_is_saved_whole_without_a_pause(running):
    running.spec = running.spec.with_counts({"stores": 1})
    summary, index = running.save()
    assert (summary, running.freezes) == (save.Summary(0, 0, 0, 0), [])
    assert index.settings.keys() - {"kubernetes-version"} == {"stores"}
    assert save.saved_settings().keys().isdisjoint({"listen", "service-cidr"})


def test_volumes_are_copied_while_pods_stand_still_and_no_link_is_followed(running, tmp_path):
    names = ["nodes/node-1/local-volumes/a", "nodes/node-1/host", "images/a/rootfs"]
    for name in (*names, "nodes/node-1/host/data", "nodes/node-2/host/tmp", "nodes/node-removed/host/data"):
        (running.home.root / name).mkdir(parents=True)
    (running.home.nodes / "node-1/local-volumes/link").symlink_to(tmp_path)
    summary, index = running.save()
    assert (list(index.directories), summary.volumes, len(running.freezes)) == (names, 2, 1)


@pytest.mark.parametrize("change", ["later", "same", "earlier", "another cluster", "damaged"])
def test_only_an_earlier_save_of_the_same_cluster_is_overwritten(running, tmp_path, change):
    running.save()
    running.revision += {"later": 1, "earlier": -1}.get(change, 0)
    if change == "another cluster":
        running.home = Home(tmp_path / "other")
    if change == "damaged":
        running.path.write_bytes(file.HEAD)
    assert (running.save()[0].previous is None) == (change in ("later", "same"))


def test_images_that_are_missing_or_not_whole_and_flags_are_named(running, tmp_path):
    (store := Store(tmp_path / "images")).create()
    store.save("sha256:" + "1" * 64, {}, [], 0)
    for name, digit in (("whole", "1"), ("half", "2")):
        store.name(f"r.test/{name}:1", "sha256:" + digit * 64)
    running.values = stored(
        "shop.example/shops", "a", parts=[{"image": f"r.test/{name}:1"} for name in ("whole", "half")]
    )
    running.spec = running.spec.with_flags("node", ["--max-pods=5"])
    summary, index = running.save()
    assert [image.layers for image in index.images] == [[]]
    assert summary.left_out == [
        "images that are not on this machine: r.test/half:1",
        "the flags of components: node=--max-pods",
    ]


def test_the_ways_into_the_cluster_that_a_copy_lacks_are_named(running):
    running.spec = replace(running.spec, store_ports=(2379,), plain_http="on", store_for_pods="on")
    assert running.save()[0].left_out == ["the flags --port, --plain-http; pass them again to the copy"]


def test_the_machines_programs_are_no_missing_image(running):
    running.values = stored("shop.example/shops", "a", parts=[{"image": "balsa.internal/host"}])
    assert running.save()[0].left_out == []


def test_the_paths_that_an_upgrade_has_shared_are_named(running):
    (node := running.home.nodes / "node-1").mkdir(parents=True)
    path_record.write(node, path_record.Record(shared=["/srv/a", "/srv/b c"]))
    (omission,) = running.save()[0].left_out
    assert omission.startswith("the data in /srv/a, /srv/b c;")
    assert omission.endswith("--mounts '/srv/a:/srv/a,/srv/b c:/srv/b c'")


def test_a_named_draft_becomes_the_file(running, monkeypatch):
    monkeypatch.setattr(save, "_O_TMPFILE", os.O_DIRECTORY)
    assert running.save()[1].revision == running.revision


@pytest.mark.parametrize(("uid", "is_kept"), [("first", False), ("second", True)])
def test_the_file_of_a_deleted_cluster_in_the_same_directory_is_kept(running, uid, is_kept):
    def system_namespace(uid: str) -> dict[bytes, bytes]:
        value = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "kube-system", "uid": uid}}
        return {b"/registry/namespaces/kube-system": json.dumps(value).encode()}

    running.values = system_namespace("first")
    running.save()
    running.values, running.revision = system_namespace(uid), running.revision + 1
    assert (running.save()[0].previous is not None) == is_kept


def test_a_first_volume_that_appears_during_the_save_is_copied_while_pods_stand_still(running, monkeypatch):
    def read_objects(*_, **__) -> tuple:
        (running.home.nodes / "node-1/local-volumes/a").mkdir(parents=True, exist_ok=True)
        return State(2 if running.freezes else 1, {}), save._OwnPart()

    monkeypatch.setattr(health, "guarded", read_objects)
    summary, index = running.save()
    assert summary.volumes == 1
    assert index.revision == 2, "the objects were not read during the freeze"


@pytest.mark.parametrize("name", ["nodes/node-1/local-volumes/a", "cloud/disks/a/data", "images/a/rootfs"])
def test_a_directory_that_is_a_link_is_named_as_left_out(running, tmp_path, name):
    (link := running.home.root / name).parent.mkdir(parents=True)
    link.symlink_to(tmp_path)
    assert running.save()[0].left_out == [f"the data behind the symbolic links {link}"]


def test_a_key_that_no_copy_would_accept_is_left_out_and_named(running):
    running.values = stored("podsecuritypolicy", "old")
    summary, _ = running.save()
    assert objects.loadable(file.read(running.path).objects()) == {}
    assert summary.left_out == ["keys of kinds that Balsa does not serve: /registry/podsecuritypolicy/old"]


def test_saving_a_half_restored_cluster_warns(running):
    unfinished_restore.mark(running.home, "clean")
    save.save(running.home, running.spec, running.path, Progress(output := io.StringIO(), 0))
    assert "the restore of the snapshot 'clean' has not finished" in output.getvalue()


def test_the_objects_of_a_cluster_with_volumes_are_read_only_once(running, monkeypatch):
    (running.home.nodes / "node-1/local-volumes/a").mkdir(parents=True)
    revisions = iter([1, 2])
    monkeypatch.setattr(health, "guarded", lambda *_, **__: (State(next(revisions), {}), save._OwnPart()))
    _, index = running.save()
    assert index.revision == 1


@pytest.mark.parametrize("closed", ["nodes/node-1/local-volumes", "nodes/node-1", "cloud"])
def test_volumes_in_a_closed_directory_are_not_left_out(tmp_path: Path, closed: str) -> None:
    (tmp_path / closed).mkdir(0, parents=True)
    with obeying_modes(), pytest.raises(PermissionError):
        save._directories(Home(tmp_path))


@pytest.mark.parametrize("has_data", [True, False])
def test_a_volume_in_the_folder_for_claims_is_left_out_only_if_its_data_is_gone(running, tmp_path, has_data):
    (link := running.home.root / "nodes/node-1/local-volumes/a").parent.mkdir(parents=True)
    (link.parents[1] / "claims-folder").symlink_to(tmp_path)
    link.symlink_to("../claims-folder/a_shop_db")
    if has_data:
        (tmp_path / "a_shop_db").mkdir()
    assert running.save()[0].left_out == ([] if has_data else [f"the data behind the symbolic links {link}"])
