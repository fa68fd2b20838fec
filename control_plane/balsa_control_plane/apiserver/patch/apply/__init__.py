"""Server-side apply: `apply` for an apply patch, `track_create` and `track` for other writes.

This package awaits only conversions to other versions, which the caller provides (`Show`).

an apply       manager runs it; declared checks the configuration; merge and prune make the new object
other writes   tracking
managedFields  owners, fields, trees, versions
special cases  last_applied (kubectl's annotation), scale
"""

from balsa_control_plane.apiserver.patch.apply.manager import apply
from balsa_control_plane.apiserver.patch.apply.tracking import track, track_create
from balsa_control_plane.apiserver.patch.apply.versions import Show, Shown

__all__ = ["Show", "Shown", "apply", "track", "track_create"]
