"""The faults that `balsa chaos` injects between a member and its clients.

A fault does only what a real etcd or network could do, so a correct client survives it. It never changes the
replicated state, and never affects one of the cluster's own processes. The supervisor arms it through the member's
fault file; no request can.
"""

# Importing these modules registers their kinds.
from balsa_store.traffic.faults import network, reads, tokens, watches  # noqa: F401
