"""The data of claims is in the user's folder, if that is mounted where kind keeps its volumes."""

from pathlib import Path
from unittest import mock

import pytest

from balsa_node.agent.errors import VolumeError
from balsa_node.agent.volumes import claims_folder, host_mounts
from tests.node.agent.local_path_support import Node

IN_NODE = "/var/local-path-provisioner"


@pytest.fixture
def node(tmp_path: Path) -> Node:
    (tmp_path / "node").mkdir()
    made = Node(tmp_path / "node/local-volumes")
    made.volume["spec"]["claimRef"] = {"namespace": "shop", "name": "db"}
    return made


def mount(tmp_path: Path, text: str) -> None:
    claims_folder.follow(tmp_path / "node", host_mounts.parse(text, tmp_path))


@pytest.mark.parametrize(
    ("mounts", "expected"),
    [
        (f"kept:{IN_NODE}", "kept/v_shop_db"),
        ("kept:/var", "kept/local-path-provisioner/v_shop_db"),
        (f"kept:{IN_NODE}:ro", "node/local-volumes/v"),
        ("kept:/data", "node/local-volumes/v"),
    ],
)
async def test_a_new_volume_is_created_in_the_folder(node: Node, tmp_path: Path, mounts, expected) -> None:
    mount(tmp_path, mounts)
    assert (await node.mount()).resolve() == tmp_path / expected


async def test_a_removed_mount_closes_the_volume_and_a_moved_one_finds_it(node: Node, tmp_path: Path) -> None:
    mount(tmp_path, f"kept:{IN_NODE}")
    ((await node.mount()) / "file").touch()
    mount(tmp_path, "")
    with pytest.raises(VolumeError, match=f"data is in {IN_NODE}/v_shop_db"):
        await node.mount()
    (tmp_path / "kept").rename(tmp_path / "moved")
    mount(tmp_path, f"moved:{IN_NODE}")
    assert ((await node.mount()) / "file").exists()


@pytest.mark.parametrize(("mounts", "stays"), [(f"kept:{IN_NODE}", False), ("", True)])
async def test_the_data_goes_with_its_volume_while_it_is_shared(
    node: Node, tmp_path: Path, mounts, stays
) -> None:
    mount(tmp_path, f"kept:{IN_NODE}")
    await node.mount()
    mount(tmp_path, mounts)
    node.volume["metadata"]["deletionTimestamp"] = "now"
    node.volume["status"] = {"phase": "Released"}
    await node.volumes.look()
    assert (tmp_path / "kept/v_shop_db").exists() is stays
    assert not node.directory.is_symlink()


def test_a_link_that_the_user_has_made_is_not_followed_for_a_deletion(tmp_path: Path) -> None:
    (tmp_path / "v").symlink_to("/mnt/disk")
    assert claims_folder.data_of(tmp_path / "v") is None


async def test_a_volume_stays_reachable_while_its_mount_is_unchanged(node: Node, tmp_path: Path) -> None:
    mount(tmp_path, f"kept:{IN_NODE}")
    await node.mount()
    with mock.patch.object(Path, "unlink", side_effect=AssertionError("the link is missing for a moment")):
        mount(tmp_path, f"kept:{IN_NODE}")
    claims_folder.require_reachable(tmp_path / "node/local-volumes/v")
    mount(tmp_path, "")
    with pytest.raises(VolumeError):
        claims_folder.require_reachable(tmp_path / "node/local-volumes/v")
