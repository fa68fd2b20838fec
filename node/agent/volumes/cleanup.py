"""Removes the files that a pod has written, even if they are read-only or belong to another user."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from pathlib import Path

from node.agent.errors import VolumeError


def remove(path: Path) -> None:
    """Remove a tree, which need not exist. Raises VolumeError if something cannot be removed."""
    try:
        if path.is_symlink() or path.is_file():
            path.unlink(missing_ok=True)
        elif path.exists():
            shutil.rmtree(path, onerror=_make_writable)
    except FileNotFoundError:
        return
    except OSError as error:
        raise VolumeError(f"cannot remove {path}: {error.strerror}") from error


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
