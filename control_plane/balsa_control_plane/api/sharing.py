"""Saves memory by sharing the equal parts of objects. The pods of one template differ in little but names,
addresses and times.

Only the C extension does this, since Python would take longer over it than over decoding. Without the extension the
objects are the same, and take about three times the memory.
"""

from __future__ import annotations

from balsa_base.program import trimming
from balsa_control_plane.api import native

if native.extension:
    trimming.before_release.append(native.extension.forget_unused)


def shared[T](value: T) -> T:
    """Return an equal JSON value that shares its parts with earlier ones, to save memory.

    From now on nobody may change any part of it, or of the argument. `copying.copied` makes a copy that may
    be changed, and `copy.deepcopy` does not.
    """
    return native.extension.share(value) if native.extension else value
