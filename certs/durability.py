"""Making writes survive a power loss.

On macOS `fsync` only hands the data to the drive, which may keep them in its cache; `F_FULLFSYNC` empties that.
"""

from __future__ import annotations

import errno
import fcntl
import os

FULL_SYNC: int | None = getattr(fcntl, "F_FULLFSYNC", None)
# Network file systems answer so. Any other error is a failed sync, which a second call would hide.
_UNSUPPORTED = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL)


def sync(descriptor: int) -> None:
    """Make a file or a directory durable. Raises OSError."""
    if FULL_SYNC is not None:
        try:
            fcntl.fcntl(descriptor, FULL_SYNC)
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
        else:
            return
    os.fsync(descriptor)


def sync_data(descriptor: int) -> None:
    """Make a file's contents durable, without its times where the system can leave them out. Raises OSError."""
    if FULL_SYNC is None and hasattr(os, "fdatasync"):
        os.fdatasync(descriptor)
    else:
        sync(descriptor)
