"""`balsa snapshot` and `balsa restore`: record all objects of a running cluster, and bring them back later.

The objects are read from the store and written to it directly, bypassing the API servers, so that they keep their
UIDs and the other fields that no client can write.
"""

from balsa_launcher.state.unfinished_restore import DEFAULT_SNAPSHOT

DEFAULT_NAME = DEFAULT_SNAPSHOT
