"""The entries of a member's record of requests, as its readers get them. They hold no values and no secrets."""

from __future__ import annotations

from typing import Literal

import msgspec

OK, COMPARE_FAILED, EXPIRED, COMPACTED = "ok", "compare failed", "expired", "compacted"
CANCELLED, DISCONNECTED = "cancelled", "disconnected"
WATCH_CREATE, WATCH_END, LEASE_EXPIRE = "WatchCreate", "WatchEnd", "LeaseExpire"


class Client(msgspec.Struct, frozen=True):
    """Who has sent a request. What the member could not find out is empty or 0."""

    address: str
    user: str = ""
    program: str = ""
    pid: int = 0
    session: int = 0  # the ID of the process's session, which its child processes share
    pod: str = ""  # NAMESPACE/NAME
    is_balsa: bool = False  # one of the cluster's own processes, such as an API server

    def __str__(self) -> str:
        if self.pod:
            return f"pod {self.pod}"
        if self.pid:
            return f"{self.program} (pid {self.pid})"
        return f"{self.user} at {self.address}" if self.user else self.address


class Operation(msgspec.Struct, frozen=True):
    """What a request did with one key or range. A transaction has its comparisons and the branch that ran."""

    kind: Literal["get", "put", "delete", "compare", "watch"]
    key: bytes
    range_end: bytes = b""
    lease: int = 0  # the lease that a put attached
    revision: int = 0  # the revision that a get or a watch asked for; 0 means the current one
    is_serializable: bool = False


class Request(msgspec.Struct, frozen=True):
    """One call, or one event of a stream: a lease's renewal, or the creation or the end of a watch.

    `method` is etcd's name, such as Range, Put, Txn, DeleteRange, LeaseGrant, LeaseKeepAlive, Lock or Campaign, or
    one of the three names above. `outcome` is one of the words above, or the message of the store's error.

    `revision` is that of the response's header. For a write that changed something, it is the write's revision.
    For WatchEnd, it is the revision up to which the watcher had been sent all its events.
    """

    time_s: float  # when it arrived, by the wall clock
    duration_s: float
    member: str
    client: Client
    method: str
    operations: tuple[Operation, ...] = ()
    revision: int = 0
    outcome: str = OK
    is_answered: bool = True  # false if the client had given up or gone, or if a fault dropped the reply
    lease: int = 0  # the lease that a call of the Lease, Lock or Election service concerns
    ttl_s: int = 0  # what a grant or a renewal answered
    watch: int = 0  # a number that a watch's creation and end share, unique within the member's process
    fault: str = ""  # the kind of the fault that has struck this request
