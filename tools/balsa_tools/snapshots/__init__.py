"""`balsa snapshot` and `balsa restore`: record all objects of a running cluster, and bring them back later.

The objects are read from the store and written to it directly, bypassing the API servers, so that they keep their
UIDs and the other fields that no client can write.

plan           decides what a restore has to write (pure)
restore        reads the objects, and writes those that differ
informers      finds out when the cluster's informers have seen these writes
snapshot_file  the file format
"""

from balsa_launcher.state.unfinished_restore import DEFAULT_SNAPSHOT

DEFAULT_NAME = DEFAULT_SNAPSHOT
