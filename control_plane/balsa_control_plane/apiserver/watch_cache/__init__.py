"""The watch cache: everything under `/registry/`, kept in memory as encoded bytes and fed by one watch on the
store.

filling   feed, replay (changes from before the history)
contents  cache (one resource), entry (one object), fields, messages, packing, derived
readers   freshness (consistent reads), waiters and topics (which watchers a change wakes)
"""
