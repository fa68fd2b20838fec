"""The multi-version key-value store: revisions, ranges, transactions and compaction. Pure, but for `cold`.

store              the state machine
messages, errors   its requests, responses and errors
query, txn         range reads and transactions; `slices` splits long ones into steps
index, log         the records by key, and the changes by revision
sorted_map         the order of the index's live keys and their records; `sorted_keys` orders its deleted keys
turnover           what a part of the log has created and deleted, for counts in the past
sizes              what a record counts against the quota, and takes in memory
snapshot           writes the whole state in chunks, from which `loader` builds a store
columns            the layout of records with large values, in snapshots and scratch files
content_hash       the hash by which members compare their keys
compression, cold  save memory by compressing values and moving them to files; `repacking` does so in the background
"""
