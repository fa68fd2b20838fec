"""Recognizes a running cluster that is older than 0.8.0. Today's processes cannot run beside its processes, so
it has to be stopped before it is upgraded.

The supervisor does not report its release, so its status has to give the release away.
"""

from __future__ import annotations

from balsa_launcher import control, source
from balsa_launcher.errors import ClusterError
from balsa_launcher.home import Home

REMEDY = "run `balsa down` first, and then `balsa up`"
# The digests of the source of 0.2.0 to 0.7.0. The first release recorded none.
_DIGESTS = (
    "9ac668dcbea9f0e2",
    "24155f0f02c63898",
    "9bf65a2f9f656e4a",
    "980c893e8d43db16",
    "9da5fd3ae7fa0b1a",
    "434575017a2b1061",
)
# Every store member has this flag since 0.8.0. It also exposes a checkout between two older releases.
_MEMBER_FLAG = "--join-cert-file="


def is_too_old(status: control.Status) -> bool:
    if "code" not in status or status["code"]["digest"] in _DIGESTS:
        return True
    members = (row["argv"] for row in status["processes"] if row["component"] == "store" and row["pid"])
    return any(not any(word.startswith(_MEMBER_FLAG) for word in argv) for argv in members)


def refuse(home: Home) -> None:
    """Raise ClusterError if a cluster runs in `home` that cannot be upgraded while it runs."""
    try:
        status = control.call(home, {"op": "status"})
    except ClusterError:  # The steps that need the supervisor report this themselves.
        return
    if not source.is_same(status.get("code")) and is_too_old(status):
        raise ClusterError(f"the cluster runs a Balsa older than 0.8.0; {REMEDY}; nothing was changed")
