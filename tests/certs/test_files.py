"""A file is replaced whole or not at all."""

import errno
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from balsa_certs.files import PUBLIC_MODE, keep_as_previous, remove_abandoned, stop_inheritance, write_atomic
from balsa_node import linux


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    try:
        linux.mount("tmpfs", str(tmp_path), "tmpfs", 0, "size=64k")
    except OSError as error:
        pytest.skip(f"no tmpfs can be mounted: {error}")
    yield tmp_path
    linux.umount(str(tmp_path), linux.MNT_DETACH)


def test_a_disk_that_gets_full_leaves_the_old_file(small_disk: Path) -> None:
    path = small_disk / "config"
    write_atomic(path, b"old", 0o640)
    with pytest.raises(OSError, match=f"No space left.*{path}"):
        write_atomic(path, b"x" * 100_000)
    assert path.read_bytes() == b"old"
    assert list(small_disk.iterdir()) == [path]
    write_atomic(path, b"new", 0o640)
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"new", 0o640)


@pytest.mark.parametrize("umask", [0, 0o077])
def test_a_file_is_private_unless_a_mode_is_given(tmp_path: Path, umask: int) -> None:
    before = os.umask(umask)
    try:
        write_atomic(tmp_path / "new/secret", b"x")
        write_atomic(tmp_path / "new/public", b"x", PUBLIC_MODE)
    finally:
        os.umask(before)
    modes = [(tmp_path / name).stat().st_mode & 0o777 for name in ("new", "new/secret", "new/public")]
    assert modes == [0o700, 0o600, 0o644]


@pytest.mark.parametrize(("name", "removed"), [("", {"a", "b.json"}), ("b.json", {"b.json"})])
def test_only_the_drafts_of_processes_that_have_ended_are_removed(tmp_path: Path, name, removed) -> None:
    ended = 2**22 + 1  # above every PID
    drafts = {final: f".{final}.{ended}" for final in ("a", "b.json")}
    others = {f".a.{os.getpid()}", f".{ended}", f"a.{ended}", ".a.old"}
    for draft in (*drafts.values(), *others):
        (tmp_path / draft).touch()
    remove_abandoned(tmp_path, name)
    assert {path.name for path in tmp_path.iterdir()} == others | {
        drafts[key] for key in drafts.keys() - removed
    }


@pytest.mark.parametrize("mode", [0o2750, 0o750])
def test_a_directory_passes_on_no_group(tmp_path: Path, mode: int) -> None:
    tmp_path.chmod(mode)
    stop_inheritance(tmp_path)
    assert tmp_path.stat().st_mode & 0o7777 == 0o750


def test_a_directory_that_passes_on_nothing_may_be_read_only(tmp_path: Path, monkeypatch) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.EROFS, "Read-only file system")

    tmp_path.chmod(0o750)
    with monkeypatch.context() as patch:
        patch.setattr(Path, "chmod", refuse)
        stop_inheritance(tmp_path)
    assert tmp_path.stat().st_mode & 0o7777 == 0o750


def test_an_error_names_the_file_that_is_in_the_way(tmp_path: Path) -> None:
    (draft := tmp_path / f".key.{os.getpid()}").mkdir()
    with pytest.raises(IsADirectoryError) as failed:
        write_atomic(tmp_path / "key", b"x")
    assert failed.value.filename == str(draft)


def test_a_previous_file_is_never_replaced(tmp_path: Path) -> None:
    for text in ("first", "second"):
        (tmp_path / "shop.txt").write_text(text)
        keep_as_previous(tmp_path / "shop.txt")
    kept = {path.name: path.read_text() for path in tmp_path.iterdir()}
    assert kept == {"shop.previous.txt": "first", "shop.previous-2.txt": "second"}
