"""Estimates how much a write would add to the size that the storage quota limits."""

from __future__ import annotations

from balsa_store.mvcc.index import RECORD_OVERHEAD_BYTES
from balsa_store.mvcc.messages import PutRequest, RequestOp, TxnRequest
from balsa_store.state import log_commands as c

_LEASE_BYTES = 64  # etcd's estimate


def cost_bytes(command: c.Command) -> int:
    """Return the most bytes that a command adds: for a transaction its larger branch, for a deletion nothing."""
    if isinstance(command, PutRequest):
        return RECORD_OVERHEAD_BYTES + len(command.key) + len(command.value)
    if isinstance(command, TxnRequest):
        return max(_of_branch(command.success), _of_branch(command.failure))
    return _LEASE_BYTES if isinstance(command, c.LeaseGrant) else 0


def _of_branch(operations: list[RequestOp]) -> int:
    size_bytes = 0
    for each in operations:
        if (write := each.request_put or each.request_txn) is not None:
            size_bytes += cost_bytes(write)
    return size_bytes
