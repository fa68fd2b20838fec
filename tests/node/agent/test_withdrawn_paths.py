"""A node knows which containers keep a path of the machine that is no longer shared."""

from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from balsa_node import linux
from balsa_node.agent.errors import VolumeError
from balsa_node.agent.volumes import host_mounts, path_record, withdrawn_paths
from balsa_node.runtime.interface import ContainerConfig, Mount, SandboxConfig
from tests.node.agent.doubles import FakeRuntime

FORMAT_1 = '{"format":1,"granted":[{"path":"/srv/a","read_only":false,"target":"/data"}],"held":{}}'


class Node(FakeRuntime):
    def __init__(self, root: Path) -> None:
        super().__init__()
        self.root = root / "nodes/node-1"
        self.root.mkdir(parents=True)
        self.unmounted: list[tuple[str, bool]] = []
        self.seen: list[str] = []

    async def withdraw_from_root(self, target: str, *, only_writing: bool) -> None:
        self.unmounted.append((target, only_writing))

    def shared_with(self, _container_id: str) -> list[str]:
        return self.seen

    async def run(self, *mounts: Mount) -> str:
        sandbox = await self.run_pod_sandbox(SandboxConfig("default", "web", "uid", 0, "web", "/logs"))
        config = ContainerConfig("main", 0, "image", (), (), (), "main/0.log", mounts=mounts)
        await self.start_container(container := await self.create_container(sandbox, config))
        return container

    async def kept(self, mounts: str) -> dict[str, set[str]]:
        return await withdrawn_paths.WithdrawnPaths(
            self.root, host_mounts.parse(mounts, Path("/")), self
        ).close()


@pytest.fixture
def node(tmp_path: Path) -> Node:
    return Node(tmp_path)


@pytest.mark.parametrize(
    ("mount", "later", "is_kept", "unmounted"),
    [
        (Mount("/v", "/srv/a/db"), "/srv/a:/data", False, []),
        (Mount("/v", "/srv/a/db"), "", True, [("/data", False)]),
        (Mount("/v", "/srv/a/db"), "/srv/b:/data", True, [("/data", False)]),
        (Mount("/v", "/srv/a/db"), "/srv/a:/data:ro", True, [("/data", True)]),
        (Mount("/v", "/srv/a/db", read_only=True), "/srv/a:/data:ro", False, [("/data", True)]),
        (Mount("/v", "/srv/a/db"), "/srv/a/db:/other", False, [("/data", False)]),
        (Mount("/v", "/srv/ab"), "", False, [("/data", False)]),
    ],
)
async def test_a_volume_is_kept_unless_a_mount_still_allows_it(node: Node, mount, later, is_kept, unmounted):
    await node.kept("/srv/a:/data")
    await node.run(mount)
    for _ in range(2):
        assert await node.kept(later) == ({"uid": {"/srv/a/db"}} if is_kept else {})
    assert node.unmounted == unmounted


async def test_the_access_ends_with_the_container(node: Node) -> None:
    (node.root / withdrawn_paths.FILE).write_text(FORMAT_1)
    node.seen = ["/srv/a"]
    container = await node.run()
    assert await node.kept("") == {"uid": {"/srv/a"}}
    node.exit(container, 0)
    assert await node.kept("") == {}


async def test_the_volumes_of_the_cluster_do_not_count_inside_a_shared_folder(
    node: Node, tmp_path: Path
) -> None:
    await node.kept(f"{tmp_path}:/project")
    await node.run(Mount("/v", str(node.root / "local-volumes/v"), of_node=True))
    assert await node.kept("") == {}


async def test_a_path_that_an_upgrade_has_shared_counts_too(node: Node) -> None:
    path_record.write(node.root, path_record.Record(shared=["/srv/a"]))
    await node.run(Mount("/v", "/srv/a"))
    assert await node.kept("") == {}
    path_record.write(node.root, path_record.Record())
    assert await node.kept("") == {"uid": {"/srv/a"}}
    assert node.unmounted == []


@pytest.mark.parametrize("text", ["{", '{"format":2}'])
async def test_a_record_that_cannot_be_read_is_an_error(node: Node, text: str) -> None:
    (node.root / withdrawn_paths.FILE).write_text(text)
    with pytest.raises(VolumeError, match="damaged or of a newer Balsa"):
        await node.kept("")


@pytest.mark.parametrize(("later", "unmounted"), [("/srv/a:/data", []), ("", [("/data", False)])])
async def test_a_read_only_mount_is_unmounted_unless_it_becomes_writable(node: Node, later, unmounted):
    await node.kept("/srv/a:/data:ro")
    await node.kept(later)
    assert node.unmounted == unmounted


@pytest.mark.parametrize(
    "mount",
    [
        Mount("/v", "/srv/a/db", image="image"),
        Mount("/v", "/srv/a/db", node_path="/srv/a/db"),
        Mount("/v", "/srv/a/uid/scratch"),
    ],
    ids=["of an image", "of the node's root", "of the pod"],
)
async def test_other_files_with_the_name_of_a_withdrawn_path_do_not_count(node: Node, mount: Mount) -> None:
    path_record.write(node.root, path_record.Record(shared=["/srv/a"]))
    await node.kept("/srv/a:/data")
    await node.run(mount)
    path_record.write(node.root, path_record.Record())
    assert await node.kept("") == {}


@pytest.mark.parametrize(("point", "kept"), [("/host/data", {"uid": {"/srv/a"}}), ("/host/other", {})])
async def test_a_volume_of_the_nodes_root_keeps_the_mounts_inside_it(node: Node, monkeypatch, point, kept):
    monkeypatch.setattr(linux, "mounts", lambda _pid: [(point, "ext4")])
    await node.kept("/srv/a:/data")
    await node.run(Mount("/host", "/", node_path="/"))
    assert await node.kept("") == kept


async def test_a_container_whose_sandbox_was_removed_meanwhile_is_ignored(node: Node) -> None:
    await node.kept("/srv/a:/data")
    await node.run(Mount("/v", "/srv/a"))
    node.sandboxes.clear()
    assert await node.kept("") == {}


async def test_a_runtime_needs_neither_a_root_nor_shared_paths(node: Node) -> None:
    await node.kept("/srv/a:/data")
    await node.run(Mount("/v", "/srv/a"))
    runtime = FakeRuntime()
    runtime.sandboxes = node.sandboxes
    runtime.containers = node.containers
    assert await withdrawn_paths.WithdrawnPaths(node.root, [], runtime).close() == {"uid": {"/srv/a"}}


async def test_unchanged_mounts_need_neither_the_runtime_nor_a_write(node: Node, tmp_path: Path) -> None:
    await node.kept("/srv/a:/data")
    (earlier := tmp_path / "earlier").hardlink_to(node.root / withdrawn_paths.FILE)
    node.list_containers = AsyncMock(side_effect=ConnectionRefusedError)
    assert await node.kept("/srv/a:/data") == {}
    assert earlier.samefile(node.root / withdrawn_paths.FILE)
