"""Asynchronous client of an etcd v3 store. The public surface is what is named here.

the API    client (`StoreClient`), types, errors, watch, lease (keep-alive), lock_queue, pages, login, prefix,
           public_status, auth (users and roles), access (address and credentials), etcdctl_flags
observing  record_reader, request_record, request_text, live_clients
retries    failover, endpoints, outage, session (writes that are applied once), fence (safe retries on etcd)
transport  transport; codec and refusals for etcd's JSON gateway; channel, channel_codec and channel_frames for
           Balsa's own binary protocol
"""

from balsa_store.client.client import StoreClient
from balsa_store.client.errors import (
    Compacted,
    FutureRevision,
    InvalidArgument,
    LeaseNotFound,
    NoSpace,
    OutcomeUnknown,
    PermissionDenied,
    StoreError,
    TooManyRequests,
    Unavailable,
)
from balsa_store.client.lease import LeaseKeeper
from balsa_store.client.types import (
    Compare,
    DeleteRangeResponse,
    Event,
    KeyValue,
    LeaseGrantResponse,
    LeaseTimeToLiveResponse,
    MemberInfo,
    Op,
    PutResponse,
    RangeResponse,
    StatusResponse,
    TxnResponse,
    WatchResponse,
    prefix_end,
)
from balsa_store.client.watch import Watch

__all__ = [
    "Compacted",
    "Compare",
    "DeleteRangeResponse",
    "Event",
    "FutureRevision",
    "InvalidArgument",
    "KeyValue",
    "LeaseGrantResponse",
    "LeaseKeeper",
    "LeaseNotFound",
    "LeaseTimeToLiveResponse",
    "MemberInfo",
    "NoSpace",
    "Op",
    "OutcomeUnknown",
    "PermissionDenied",
    "PutResponse",
    "RangeResponse",
    "StatusResponse",
    "StoreClient",
    "StoreError",
    "TooManyRequests",
    "TxnResponse",
    "Unavailable",
    "Watch",
    "WatchResponse",
    "prefix_end",
]
