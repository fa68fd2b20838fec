"""Loaded images when the users change to which unpacked files belong: nobody can be asked for them again."""

from __future__ import annotations

from pathlib import Path

from node.images import archive
from node.images.interface import PullMode
from node.images.store import Store
from node.runtime.process.images import ImageStore
from tests.node.images.build import Image, layer
from tests.node.images.test_engines import saved

SHARED = layer(("a", b"one"), ("tmp/", {"type": b"5", "mode": 0o1777}))
IMAGE = Image([SHARED, layer(("tmp/b", b"two"))], {"Cmd": ["/a"]})
OTHER = Image([SHARED])


async def load(store: Store, tmp_path: Path, image: Image, name: str) -> None:
    file = tmp_path / "image.tar"
    file.write_bytes(saved(name, image))
    await archive.load(store, file)
    file.unlink()


async def test_they_are_unpacked_anew(store: Store, tmp_path: Path) -> None:
    await load(store, tmp_path, IMAGE, "shop:dev")
    before = store.find("docker.io/library/shop:dev")
    store.layers.directory.rename(store.layers.directory.with_name("ids-of-before"))
    node = ImageStore(tmp_path / "cluster", store, PullMode.OFF, owner=tmp_path)
    try:
        assert node.present("shop:dev", False) is None
        await node.look("shop:dev")
        found = node.present("shop:dev", False)
    finally:
        await node.close()
    assert before is not None
    assert found is not None
    assert (found.id, found.layers) == (before.id, before.layers)
    assert Path(found.layers[1], "tmp/b").read_text() == "two"


async def test_what_is_kept_for_that_goes_with_the_image(store: Store, tmp_path: Path) -> None:
    await load(store, tmp_path, IMAGE, "shop:dev")
    await load(store, tmp_path, OTHER, "base:dev")
    store.remove_unused(IMAGE.id)
    kept = {f"sha256:{each.name}" for each in (store.root / "packed").iterdir()}
    assert kept == {OTHER.id, *store.diff_ids(OTHER.id)}
    assert store.is_packed(OTHER.id)
