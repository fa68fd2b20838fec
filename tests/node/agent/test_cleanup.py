from __future__ import annotations

import errno
import os
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import pytest

from balsa_node import linux
from balsa_node.agent.errors import VolumeError
from balsa_node.agent.volumes.cleanup import remove


def remove_without_capabilities(path: Path) -> None:
    with ThreadPoolExecutor(1, initializer=linux.set_capabilities, initargs=(0, 0, 0)) as thread:
        thread.submit(remove, path).result()


@pytest.mark.parametrize(
    "modes", [(0, 0, 0), (0o644, 0o644, 0o644), (0o755, 0o755, 0o644)], ids=["000", "644", "the top"]
)
def test_directories_that_nobody_may_enter_go_too(tmp_path: Path, modes: tuple[int, ...]) -> None:
    """An overlay leaves such, one in another, and so does `chmod -R 644`."""
    root = tmp_path / "layer"
    inner = root / "work" / "work" / "incompat"
    inner.mkdir(parents=True)
    for each, mode in zip((inner, inner.parent, inner.parent.parent), modes, strict=True):
        each.chmod(mode)
    remove_without_capabilities(root)
    assert not root.exists()


def test_a_link_goes_and_what_it_leads_to_stays(tmp_path: Path) -> None:
    (tmp_path / "outside").mkdir()
    (tmp_path / "outside/file").touch()
    (tmp_path / "volume").mkdir()
    for link in ("link", "volume/link"):
        (tmp_path / link).symlink_to(tmp_path / "outside")
    (tmp_path / "plain").touch()
    for name in ("link", "volume", "plain", "absent"):
        remove(tmp_path / name)
    assert sorted(each.name for each in tmp_path.rglob("*")) == ["file", "outside"]


def test_the_entries_of_a_read_only_directory_go_too(tmp_path: Path) -> None:
    (tmp_path / "volume/read-only/directory").mkdir(parents=True)
    (tmp_path / "volume/other").mkdir()
    (tmp_path / "volume/other/file").touch()
    for each in (tmp_path / "volume").iterdir():
        each.chmod(0o500)
    remove_without_capabilities(tmp_path / "volume")
    assert list(tmp_path.iterdir()) == []


def test_nothing_outside_gets_another_mode(tmp_path: Path) -> None:
    (outside := tmp_path / "outside").mkdir()
    (outside / "file").touch(0o400)
    for name, link, target in (
        ("soft", Path.symlink_to, outside),
        ("hard", Path.hardlink_to, outside / "file"),
    ):
        (folder := tmp_path / "volume" / name).mkdir(parents=True)
        link(folder / "link", target)
        folder.chmod(0o500)
    outside.chmod(0o500)
    for path in (tmp_path / "volume", outside / "absent"):
        remove_without_capabilities(path)
    assert [each.stat().st_mode & 0o777 for each in (outside, outside / "file")] == [0o500, 0o400]


@pytest.mark.parametrize("call", ["open", "scandir"])
def test_a_failure_that_no_permission_cures_is_named(tmp_path: Path, call: str) -> None:
    def fail(*_: object, **__: object) -> None:
        raise OSError(errno.EMFILE, "Too many open files")

    fake = fail if call == "scandir" else lambda path, flags, **_: fail()
    with (
        mock.patch.object(os, call, fake),
        pytest.raises(VolumeError, match="Too many open files"),
    ):
        remove(tmp_path)


def test_a_busy_directory_is_reported(tmp_path: Path) -> None:
    with (
        mock.patch.object(os, "rmdir", side_effect=OSError(errno.EBUSY, "Device or resource busy")),
        pytest.raises(VolumeError, match="busy"),
    ):
        remove(tmp_path)


@pytest.fixture
def deepest(tmp_path: Path) -> Iterator[Path]:
    """Yield the last directory of a volume that is deeper than the stack.

    The recursion limit is lowered meanwhile, so that the tree can still be cleaned up after a failed test.
    """
    (directory := tmp_path / "volume").mkdir()
    for _ in range(400):
        (directory := directory / "d").mkdir()
    usual_limit = sys.getrecursionlimit()
    sys.setrecursionlimit(350)
    yield directory
    sys.setrecursionlimit(usual_limit)


def test_a_tree_that_is_deeper_than_the_stack_is_removed(tmp_path: Path, deepest: Path) -> None:
    (kept := tmp_path / "outside/kept").mkdir(parents=True)
    (deepest / "link").symlink_to(kept.parent)
    deepest.chmod(0)
    remove_without_capabilities(tmp_path / "volume")
    assert not (tmp_path / "volume").exists()
    assert kept.is_dir()


@pytest.mark.usefixtures("deepest")
def test_a_deep_writable_tree_is_removed_even_if_its_modes_cannot_be_changed(tmp_path: Path) -> None:
    with mock.patch.object(os, "chmod", side_effect=OSError(errno.EPERM, "Operation not permitted")):
        remove(tmp_path / "volume")
    assert not (tmp_path / "volume").exists()
