"""Keeps API objects in the store: their keys, their encoding, and their writes, which are all compare-and-swap.

objects       reads and writes one object
fencing       refuses the late writes of a leader that has lost its Lease
parents       makes a write conditional on its namespace or definition
keys, prefix  the key of an object, and `--etcd-prefix`
codec         the stored bytes
encryption/   encryption at rest
continuation  the continue tokens of lists
leases        the leases that make events expire
compactor     compacts old revisions
migration     moves objects from the keys of earlier formats
measuring     latency metrics
"""
