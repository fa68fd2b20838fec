"""Locks between processes. Each open file counts as a holder of its own, so one process can play both sides."""

import os

import pytest

from balsa_base.program import file_locks


def test_a_lock_has_one_holder_until_it_is_closed(tmp_path):
    path = tmp_path / "lock"
    assert not file_locks.is_held(path)
    assert not path.exists()
    descriptor = file_locks.take(path)
    assert file_locks.is_held(path)
    assert file_locks.take(path) is None
    assert not os.get_inheritable(descriptor)
    assert path.stat().st_mode & 0o777 == 0o600
    os.close(descriptor)
    assert not file_locks.is_held(path)


def test_a_shared_lock_keeps_out_only_an_exclusive_one(tmp_path):
    path = tmp_path / "lock"
    with file_locks.held(path, shared=True), file_locks.opened(path) as other:
        assert file_locks.take(path) is None
        assert file_locks.try_lock(other, shared=True)
    with file_locks.held(path):
        assert file_locks.is_held(path)
    assert not file_locks.is_held(path)


def test_no_file_is_created_through_a_link(tmp_path):
    (tmp_path / "lock").symlink_to("elsewhere")
    with pytest.raises(OSError):
        file_locks.take(tmp_path / "lock")
    assert not (tmp_path / "elsewhere").exists()


def test_asking_leaves_no_descriptor_open_and_sees_no_shared_lock(tmp_path):
    path = tmp_path / "lock"
    with file_locks.held(path, shared=True):
        descriptors = set(os.listdir("/proc/self/fd"))  # noqa: PTH208
        assert not file_locks.is_held(path)
        assert not file_locks.is_held(path / "below a file")
        assert set(os.listdir("/proc/self/fd")) == descriptors  # noqa: PTH208
