"""A client of Balsa's store, and of etcd: keys, transactions, watches, leases, locks and elections.

    async with balsa_cluster.store.connect() as store:      # or without `async`
        async with store.lock("report"):
            await store.put("a", "1")

What `__all__` names is the whole public API. docs/reference/python-client.md is its reference.

connection  finding the store, and `connect`
link        which client serves a connection, after a fork and until its end
client      keys and transactions
changes     watches
leases      leases, and the locks and elections that are built on them
blocking    the same without asyncio
messages    the types of requests and responses
errors      the exceptions
"""

from balsa_cluster.store.blocking import BlockingStore
from balsa_cluster.store.client import Store
from balsa_cluster.store.connection import Connection, connect
from balsa_cluster.store.errors import Compacted, Denied, LeaseLost, OutcomeUnknown, StoreError, Unavailable
from balsa_cluster.store.leases import Lock
from balsa_cluster.store.messages import Change, Compare, Delete, Entry, Get, Lease, Put, TxnResult

__all__ = [
    "BlockingStore",
    "Change",
    "Compacted",
    "Compare",
    "Connection",
    "Delete",
    "Denied",
    "Entry",
    "Get",
    "Lease",
    "LeaseLost",
    "Lock",
    "OutcomeUnknown",
    "Put",
    "Store",
    "StoreError",
    "TxnResult",
    "Unavailable",
    "connect",
]
