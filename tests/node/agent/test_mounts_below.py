"""How the mounts that the user shares appear in a hostPath volume, and what the node creates for them."""

from pathlib import Path

import pytest

from balsa_node.agent.plugins.places import Places
from balsa_node.agent.volumes import host_mounts, path_record
from balsa_node.agent.volumes.interface import Volume
from balsa_node.agent.volumes.node_paths import NodePaths


@pytest.fixture
def places(tmp_path: Path) -> Places:
    (tmp_path / "node").mkdir()
    return Places(tmp_path / "node")


@pytest.fixture
def find(places: Places, tmp_path: Path):
    def find(path: str | Path, mounts: str, has_root: bool = True) -> Volume:
        mounted = host_mounts.parse(mounts, tmp_path)
        return NodePaths(places, mounted=mounted, has_root=has_root).find(str(path))

    return find


@pytest.fixture
def real(tmp_path: Path) -> Path:
    """A folder of the machine, to which `link` beside it leads."""
    (tmp_path / "real").mkdir()
    (tmp_path / "link").symlink_to("real")
    return tmp_path / "real"


def test_a_path_behind_a_link_has_the_mounts_below_the_links_target(find, real: Path) -> None:
    assert list(find(real.with_name("link"), f"a:{real}/a").inner) == ["a"]


def test_a_link_does_not_make_a_read_only_mount_writable(find, places: Places, real: Path) -> None:
    path_record.write(places.root, path_record.Record(shared=[str(real)]))
    assert find(real.with_name("link"), f"{real}:{real}:ro").read_only


def test_a_link_in_the_nodes_files_does_not_redirect_a_mount(find, places: Places, tmp_path: Path) -> None:
    link = places.in_host(tmp_path / "a")
    link.parent.mkdir(parents=True)
    link.symlink_to("/elsewhere")
    assert find("/data", "a:/data").path == tmp_path / "a"


def test_a_mount_point_is_made_in_a_writable_mount(find, tmp_path: Path) -> None:
    assert list(find("/data", "a:/data,b:/data/b").inner) == ["b"]
    assert (tmp_path / "a/b").is_dir()


def test_no_mount_point_is_made_in_a_path_that_an_upgrade_has_shared(
    find, places: Places, real: Path
) -> None:
    path_record.write(places.root, path_record.Record(shared=[str(real)]))
    assert find(real, f"a:{real}/a").inner == {}
    assert list(real.iterdir()) == []


@pytest.mark.parametrize(("has_root", "inner"), [(True, []), (False, ["lib/b", "lib"])])
def test_a_system_path_needs_inner_mounts_only_without_a_root(find, has_root: bool, inner: list[str]) -> None:
    assert list(find("/usr", "a:/usr/lib,b:/usr/lib/b", has_root).inner) == inner


def test_a_writable_file_gets_a_file_as_its_mount_point(find, places: Places, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    assert list(find("/inputs", "file:/inputs/file").inner) == ["file"]
    assert (places.host / "inputs/file").is_file()


@pytest.mark.parametrize("has_point", [False, True])
def test_a_missing_read_only_source_is_left_out(
    find, places: Places, tmp_path: Path, has_point: bool
) -> None:
    point = places.host / "inputs/a"
    if has_point:
        point.mkdir(parents=True)
    assert find("/inputs", "a:/inputs/a:ro").inner == {}
    assert not (tmp_path / "a").exists()
    assert point.exists() == has_point


@pytest.mark.parametrize(("has_root", "kept"), [(True, "/usr"), (False, None)])
def test_only_a_node_with_a_root_keeps_a_system_path(
    places: Places, has_root: bool, kept: str | None
) -> None:
    assert NodePaths(places, has_root=has_root).kept_in_node(Volume(Path("/usr"), node_path="/usr")) == kept
