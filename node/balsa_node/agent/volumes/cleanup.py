"""Removes the files that a pod has written, even if they are read-only or belong to another user."""

from __future__ import annotations

import os
import secrets
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from balsa_node.agent.errors import VolumeError


def remove(path: Path) -> None:
    """Remove a tree, which need not exist. Raises VolumeError if something cannot be removed."""
    try:
        if path.is_symlink() or path.is_file():
            path.unlink(missing_ok=True)
        elif path.exists():
            _remove_tree(path)
    except FileNotFoundError:
        return
    except OSError as error:
        raise VolumeError(f"cannot remove {path}: {error.strerror}") from error


def _remove_tree(path: Path) -> None:
    try:
        shutil.rmtree(path, onerror=_make_writable)
    except RecursionError:  # The rmtree of older Pythons calls itself for each level.
        _flatten(path)
        shutil.rmtree(path, onerror=_make_writable)


def _flatten(path: Path) -> None:
    """Move every directory of a tree directly below its root."""
    with _opened(str(path)) as root:
        pending = _unlock_subdirectories(root)
        while pending:
            with _opened(pending.pop(), root) as parent:
                for name in _unlock_subdirectories(parent):
                    pending.append(secrets.token_hex(16))
                    os.rename(name, pending[-1], src_dir_fd=parent, dst_dir_fd=root)


def _unlock_subdirectories(parent: int) -> list[str]:
    """Give the owner full access to the subdirectories of an open directory, and return their names."""
    with os.scandir(parent) as entries:
        names = [entry.name for entry in entries if entry.is_dir(follow_symlinks=False)]
    for name in names:
        if not os.access(name, os.R_OK | os.W_OK | os.X_OK, dir_fd=parent, effective_ids=True):
            os.chmod(name, 0o700, dir_fd=parent)
    return names


@contextmanager
def _opened(directory: str, parent: int | None = None) -> Iterator[int]:
    descriptor = os.open(directory, os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _make_writable(
    function: Callable[..., object], name: str, why: tuple[object, BaseException, object]
) -> None:
    """Handle an error of `rmtree` by restoring the directory's permissions and trying once more."""
    parent = Path(name).parent
    parent.chmod(parent.stat().st_mode | 0o700)
    if Path(name).is_dir() and not Path(name).is_symlink():
        was_closed = Path(name).stat().st_mode & 0o700 != 0o700
        Path(name).chmod(0o700)
        # lstat fails where the parent may be listed but not entered, and rmtree then skips the directory.
        if was_closed or function is os.lstat:
            shutil.rmtree(name, onerror=_make_writable)  # its subdirectories may be inaccessible too
            return
    if function not in (os.unlink, os.rmdir):
        raise why[1]
    function(name)
