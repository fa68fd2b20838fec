"""What `balsa save` says while it writes its file, and what it leaves when it cannot."""

from __future__ import annotations

import errno
import json
import os
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from cluster.cluster_spec import Identity
from cluster.errors import ClusterError
from cluster.saved import file, save
from cluster.snapshots.restore import State
from cluster.state import spec_file
from control_plane.api import machines
from control_plane.api.machines import Server
from node.images.store import Store
from tests.node.images.build import Image, layer
from tests.node.images.test_packed import load


def test_a_full_disk_names_the_file_and_keeps_the_earlier_one(tmp_path):
    path = tmp_path / "shop.balsa"
    path.write_bytes(file.HEAD)
    with pytest.raises(ClusterError, match=r"shop\.balsa: No space .*nothing was saved"), save._draft(path):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    assert (list(tmp_path.iterdir()), path.read_bytes()) == ([path], file.HEAD)


def test_a_dash_does_not_become_a_file_with_secrets(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ClusterError, match="standard output"), save._draft(Path("-")):
        pass
    assert list(tmp_path.iterdir()) == []


def test_nothing_is_there_until_the_file_is_whole(tmp_path):
    path = tmp_path / "shop.balsa"
    with save._draft(path) as out:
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
    monkeypatch.setattr(os, "O_TMPFILE", os.O_DIRECTORY)  # what a kernel without it makes of the flag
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
    with pytest.raises(ClusterError, match="is not a saved cluster"), save._draft(tmp_path / "notes"):
        pass
    with pytest.raises(PermissionError), save._draft(tmp_path / "new"):
        raise PermissionError(errno.EACCES, "a volume is closed")
    assert [each.read_text() for each in tmp_path.iterdir()] == ["mine"]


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
    lines = list(save._of_other_machines(spec, state))
    assert [part for part, line in zip(missing, lines, strict=True) if part not in line] == []
    counts = save._of_one_machine(spec, state).counts
    assert (counts["stores"], counts["nodes"]) == (3, nodes)


@pytest.mark.parametrize("is_pulled", [False, True])
async def test_a_layer_is_saved_once_for_all_images(tmp_path: Path, is_pulled: bool) -> None:
    (store := Store(tmp_path / "images")).create()
    image = Image([layer(("a", b"x"))])
    await load(store, tmp_path, image, "shop:dev")
    if is_pulled:
        store.packed_config(image.id).unlink()
    with (tmp_path / "file").open("a+b") as out:
        layers = save._Layers(store, out, save._Meter(SimpleNamespace(), ""))
        first, second = (layers.image(image.id, []).layers for _ in range(2))
        assert (first, first[0].size_bytes) == (second, file.end(out))
