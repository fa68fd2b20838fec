"""The versions of the store's data and of the members' protocol, and what each version makes possible.

A cluster begins with `PROTOCOL_VERSION`. It switches to a later version once every member is known to read it, and
only when something needs that version (see `service.capabilities`). Until then an earlier release can still run on
the data.

Other modules never compare versions. They ask for a capability, as in `machine.has(LEASE_STAMPS)`. To them a
version is only a number that they store or send.
"""

from collections.abc import Iterable
from dataclasses import dataclass

PROTOCOL_VERSION = 2
SESSIONS_VERSION = 3
CONDITIONS_VERSION = 4
LEASE_TIME_VERSION = 5
COLUMNS_VERSION = 6
LATEST_VERSION = COLUMNS_VERSION


@dataclass(frozen=True, slots=True, eq=False)
class Capability:
    since: int

    def is_in(self, version: int) -> bool:
        return version >= self.since

    def comes_with(self, other: Capability) -> bool:
        return self.since == other.since


NAMED_WRITES = Capability(SESSIONS_VERSION)
"""The log and the snapshots may hold clients' sessions, and a snapshot records its version."""
COMPRESSED_SNAPSHOTS = Capability(SESSIONS_VERSION)

CONDITIONAL_COMMANDS = Capability(CONDITIONS_VERSION)
"""The command `EnableConditions` has been applied. It enables all the capabilities below."""
LEASE_STAMPS = Capability(CONDITIONS_VERSION)
"""An expiry or a checkpoint names the stamp of its lease."""
JOINT_RENEWALS = Capability(CONDITIONS_VERSION)
"""One command renews several leases."""
RENEWALS_NEED_A_USER = Capability(CONDITIONS_VERSION)
"""With authentication on, the state machine refuses a renewal that names no user."""
CONDITIONAL_ALARM = Capability(CONDITIONS_VERSION)
"""The NOSPACE alarm is void if a compaction was applied after the member decided to raise it."""
ACCOUNTS_UNDER_ALARM = Capability(CONDITIONS_VERSION)
"""Users and roles can be changed under an alarm."""
LARGE_TRANSACTIONS = Capability(CONDITIONS_VERSION)
"""Only the proposer limits the operations of a transaction. Before, every member also applies the default limit."""

LEASE_TIME = Capability(LEASE_TIME_VERSION)
"""The leader records in the log how long the leases have run, and one command expires several leases."""

COLUMN_SNAPSHOTS = Capability(COLUMNS_VERSION)
"""The keys of a snapshot have format 2 of `mvcc.snapshot`."""


def is_readable(version: int) -> bool:
    """Tell whether this program can run on data of this version, and talk to members that have it."""
    return PROTOCOL_VERSION <= version <= LATEST_VERSION


def common(peer_versions: Iterable[int]) -> int:
    """Return the latest version that this program and all those peers can read."""
    return min([LATEST_VERSION, *peer_versions])


def raised(current: int, named: int) -> int:
    """Return the version of a cluster or a peer after it has named a version. A version never goes down."""
    return max(current, named)
