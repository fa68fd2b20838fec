"""The faults that `balsa chaos` injects.

kinds    every kind of fault, declared once (pure)
leases   the supervisor holds each fault as a lease, and heals it when that ends
journals what the store's members report about a fault of clients
cable    cut or delay a node's network link; `slow_cable` is the process that delays its packets
link     cut or delay the link between two sets of pods; `link_filter` is its process, `link_rules` its rules (pure)
         and `link_reset` its resets of open connections

The hooks inside each process are `balsa_base/program/faults.py`. Pods are paused by
`balsa_node/runtime/pausing.py`, and containers are killed by `balsa_node/runtime/oom.py`. The faults of the store's
clients act in `balsa_store/traffic/faults`.
"""
