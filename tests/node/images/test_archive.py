"""Images in files, as several tools write them."""

import gzip
import io
import json
import os
import tarfile
from pathlib import Path
from typing import Any

import pytest

from balsa_node.images import archive, disk
from balsa_node.images.errors import ImagesError
from balsa_node.images.layers import Info
from balsa_node.images.manifest import MAX_INDEX_DEPTH
from balsa_node.images.store import BUILT, LOADED, Store
from balsa_node.images.unpacker import Unpacker
from tests.node.images.build import Image, digest, layer
from tests.node.images.engines_support import saved
from tests.support.tables import outcome

IMAGE = Image([layer(("a", b"one")), layer(("b", b"two"))], {"Cmd": ["/a"]})
TAG = "org.opencontainers.image.ref.name"
NAME = "io.containerd.image.name"


def layout(*annotations: dict[str, str], without: str = "") -> bytes:
    """An OCI layout with the image once for each set of annotations."""
    entries = [{**IMAGE.describe(IMAGE.digest), "annotations": annotation} for annotation in annotations]
    files = {f"blobs/{name.replace(':', '/')}": data for name, data in IMAGE.blobs.items() if name != without}
    files |= {"./index.json": json.dumps({"schemaVersion": 2, "manifests": entries}).encode()}
    return tar(files)


def tar(files: dict[str, bytes]) -> bytes:
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as made:
        for name, data in files.items():
            info = tarfile.TarInfo(name)
            info.size = len(data)
            made.addfile(info, io.BytesIO(data))
    return out.getvalue()


@pytest.mark.costly
@pytest.mark.parametrize(
    ("data", "options", "names"),
    [
        pytest.param(saved("shop:dev", IMAGE), {}, ["docker.io/library/shop:dev"], id="docker save"),
        pytest.param(
            gzip.compress(saved("shop:dev", IMAGE)), {}, ["docker.io/library/shop:dev"], id="docker save, and gzip"
        ),
        pytest.param(layout({NAME: "quay.io/a/b:1", TAG: "1"}), {}, ["quay.io/a/b:1"], id="a layout of containerd"),
        pytest.param(layout({TAG: "quay.io/a/b:2"}), {}, ["quay.io/a/b:2"], id="a layout of podman"),
        pytest.param(
            layout({TAG: "1"}), {"name": "mine"}, ["docker.io/library/mine:latest"], id="a layout without a name"
        ),
        pytest.param(layout({NAME: "a:1"}, {NAME: "a:2"}), {}, ["docker.io/library/a:1", "docker.io/library/a:2"],
                     id="two images"),
    ],
)  # fmt: skip
async def test_archives(store: Store, tmp_path: Path, data: bytes, options: Any, names: list[str]) -> None:
    file = tmp_path / "images.tar"
    file.write_bytes(data)
    loaded = await archive.load(store, file, **options)
    assert [name for loaded_image in loaded for name in loaded_image.names] == names
    for name in names:
        found = store.find(name)
        assert found is not None
        assert (found.id, found.config) == (IMAGE.id, {"Cmd": ["/a"]})
        assert Path(found.layers[1], "b").read_bytes() == b"two"
    assert list(store.blobs.iterdir()) == []


@pytest.mark.parametrize(
    ("data", "options", "words"),
    [
        pytest.param(b"garbage" * 200, {}, "this is no archive of images", id="garbage"),
        pytest.param(b"", {}, "this is no archive of images", id="nothing"),
        pytest.param(tar({"a": b"x"}), {}, "neither manifest.json nor index.json", id="another archive"),
        pytest.param(layout(), {}, "has no images", id="no images"),
        pytest.param(layout({TAG: "1"}), {}, "--name gives it a name", id="no name"),
        pytest.param(layout({NAME: "a"}, {NAME: "b"}), {"name": "c"}, "has 2 images", id="a name for two"),
        pytest.param(
            layout({NAME: "a"}, without=IMAGE.packed_layers[0]), {}, "the archive has no blobs/", id="a layer less"
        ),
        pytest.param(tar({"manifest.json": b"[{}]"}), {}, "manifest.json is not valid", id="an empty manifest"),
        pytest.param(tar({"manifest.json": b"["}), {}, "manifest.json in the archive is not valid", id="no JSON"),
    ],
)  # fmt: skip
async def test_archives_that_are_refused(
    store: Store, tmp_path: Path, data: bytes, options: Any, words: str
) -> None:
    file = tmp_path / "images.tar"
    file.write_bytes(data)
    with pytest.raises(ImagesError, match=words):
        await archive.load(store, file, **options)
    assert store.held() == []
    assert list(store.blobs.iterdir()) == []


@pytest.mark.costly
async def test_an_archive_on_standard_input(store: Store, tmp_path: Path) -> None:
    """Whoever unpacks its layers has another one."""
    file = tmp_path / "images.tar"
    file.write_bytes(saved("shop:dev", IMAGE))
    with file.open("rb") as opened:
        (loaded,) = await archive.load(store, Path(f"/proc/self/fd/{opened.fileno()}"))
    assert loaded.names == ("docker.io/library/shop:dev",)


def with_links(links: dict[str, str], kind: bytes = tarfile.SYMTYPE) -> bytes:
    """An archive of `docker save` whose second layer lies in `data`, behind these links."""
    entry = {"Config": "config", "RepoTags": ["shop"], "Layers": ["first", "dir/second"]}
    files = {"manifest.json": json.dumps([entry]).encode(), "config": IMAGE.blobs[IMAGE.id]}
    files |= {"first": IMAGE.layers[0], "data": IMAGE.layers[1]}
    return layer(*files.items(), *((name, {"type": kind, "linkname": to}) for name, to in links.items()))


def behind_indexes(count: int) -> bytes:
    files = {f"blobs/{name.replace(':', '/')}": data for name, data in IMAGE.blobs.items()}
    entry = IMAGE.describe(IMAGE.digest)
    for _ in range(count):
        index = json.dumps(
            {"manifests": [entry | {"platform": {"os": "linux", "architecture": IMAGE.processor}}]}
        ).encode()
        files[f"blobs/{digest(index).replace(':', '/')}"], entry = (
            index,
            {"digest": digest(index), "size": len(index)},
        )
    return tar(files | {"index.json": json.dumps({"manifests": [entry]}).encode()})


@pytest.mark.parametrize(
    ("data", "refusal"),
    [
        pytest.param(with_links({"dir/second": "../data"}), "", id="a symbolic link"),
        pytest.param(with_links({"dir/second": "data"}, tarfile.LNKTYPE), "", id="a hard link"),
        pytest.param(with_links({"dir/second": "second"}), "the archive has no dir/second", id="a loop"),
        pytest.param(with_links({"dir/second": __file__}), "the archive has no dir/second", id="the host's file"),
        pytest.param(behind_indexes(1), "", id="an index of platforms"),
        pytest.param(behind_indexes(MAX_INDEX_DEPTH), "refers to other indexes only", id="too many indexes"),
        pytest.param(tar({"big": bytes(2000)})[:1024], "unexpected end of data", id="cut short"),
        pytest.param(tar({"a": bytes(512)})[:1024], "neither manifest.json", id="only the padding is cut"),
        pytest.param(layout(), "the archive has no images", id="no images"),
    ],
)  # fmt: skip
def test_links_and_indexes_lead_only_to_parts_of_the_archive(
    tmp_path: Path, data: bytes, refusal: str
) -> None:
    (file := tmp_path / "images.tar").write_bytes(data)
    found = outcome(ImagesError, lambda: archive.Archive(file).runnable())
    assert refusal in found if refusal else found.config == IMAGE.blobs[IMAGE.id]


@pytest.mark.parametrize(("given", "names"), [("quay.io/a", ("quay.io/a:latest",)), ("latest", ())])
def test_a_tag_alone_is_no_name(tmp_path: Path, given: str, names: tuple[str, ...]) -> None:
    (file := tmp_path / "images.tar").write_bytes(layout({TAG: given}))
    assert archive.Archive(file).runnable().names == names


@pytest.fixture
def load(store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    """Load a plain archive without unpacking its layers' files, and return how many layers were new."""

    async def unpack(_: Unpacker, __: object, diff_id: str) -> None:
        store.layers.keep(store.layers.place_for(diff_id), diff_id, Info())
        unpacked.append(diff_id)

    async def loaded(data: bytes, **options: str) -> int:
        unpacked.clear()
        (file := tmp_path / "images.tar").write_bytes(data)
        await archive.load(store, file, **options)
        return len(unpacked)

    unpacked: list[str] = []
    monkeypatch.setattr(Unpacker, "unpack", unpack)
    return loaded


@pytest.mark.parametrize(("engine_id", "source"), [("", LOADED), ("built", BUILT)])
async def test_an_image_is_kept_packed_unless_an_engine_has_it(store, load, engine_id, source) -> None:
    await load(saved("shop", IMAGE), engine_id=engine_id)
    kept = [store.packed_config(IMAGE.id), *map(store.packed_layer, store.diff_ids(IMAGE.id))]
    assert ({path.exists() for path in kept}, store.names()[0].source) == ({source == LOADED}, source)


@pytest.mark.parametrize("engine_id", ["", "built"])
async def test_a_layer_of_which_no_further_copy_is_kept_is_not_read_again(store, load, engine_id) -> None:
    data = with_links({"dir/second": "../data"})
    assert await load(data, engine_id=engine_id) == 2
    assert await load(data.replace(b"two", b"bad"), engine_id=engine_id) == 0
    assert not any(b"bad" in path.read_bytes() for path in (store.root / "packed").iterdir())


async def test_an_engines_image_for_another_processor_is_refused(load) -> None:
    with pytest.raises(ImagesError, match="it is for linux/other"):
        await load(saved("shop", Image(IMAGE.layers, processor="other")), engine_id="built")


@pytest.mark.usefixtures("load")
async def test_an_archive_may_come_through_a_pipe(store: Store) -> None:
    reader, writer = os.pipe()
    os.write(writer, saved("shop", Image(IMAGE.layers[:1])))
    os.close(writer)
    (loaded,) = await archive.load(store, Path(f"/proc/self/fd/{reader}"))
    os.close(reader)
    assert store.is_whole(loaded.id)


async def test_a_plain_file_needs_no_room_for_a_copy(load, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disk, "check_room", lambda *_: pytest.fail("it is copied"))
    assert await load(saved("shop", IMAGE), engine_id="built") == 2


@pytest.mark.parametrize("pack", [bytes, gzip.compress])
async def test_a_root_file_system_is_imported_under_a_name(store: Store, tmp_path: Path, pack: Any) -> None:
    (file := tmp_path / "root.tar").write_bytes(pack(tar({"./bin/sh": b"shell"})))
    with pytest.raises(ImagesError, match="balsa image load --name NAME FILE"):
        await archive.load(store, file)
    await archive.load(store, file, name="root:1")
    (unpacked,) = store.find("docker.io/library/root:1").layers
    assert Path(unpacked, "bin/sh").read_bytes() == b"shell"


@pytest.mark.parametrize(
    "data",
    [
        tar({"folder/oci-layout": b"{}"}),
        tar({"blobs/sha256/a": b""}),
        tar({}),
        tar({"a": bytes(9999)})[:2048],
    ],
    ids=["a layout in its folder", "an image without its index", "empty", "cut off"],
)
async def test_a_broken_archive_is_no_root_file_system(store: Store, tmp_path: Path, data: bytes) -> None:
    (file := tmp_path / "image.tar").write_bytes(data)
    with pytest.raises(ImagesError, match=archive.NO_ARCHIVE):
        await archive.load(store, file, name="root:1")


async def test_a_root_file_system_may_end_with_a_link_or_without_padding(
    store: Store, tmp_path: Path
) -> None:
    link = tarfile.TarInfo("sh")
    link.type = tarfile.SYMTYPE
    link.linkname = "shell"
    (file := tmp_path / "root.tar").write_bytes(tar({"shell": b"s" * 512})[:1024] + link.tobuf())
    await archive.load(store, file, name="root:1")
    (unpacked,) = store.find("docker.io/library/root:1").layers
    assert Path(unpacked, "sh").read_bytes() == b"s" * 512


async def test_an_engines_archive_is_never_a_root_file_system(store: Store, tmp_path: Path) -> None:
    (file := tmp_path / "root.tar").write_bytes(tar({"shell": b"s"}))
    with pytest.raises(ImagesError, match=archive.NO_ARCHIVE):
        await archive.load(store, file, name="root:1", engine_id="built")
