"""`balsa snapshot` and `balsa restore`: all objects of a cluster as they were, while it runs.

They are read from the store and written there, past the API servers, so that they keep their uids and whatever else
no client can write. `plan` decides, purely, what has to be written; `restore` writes it; `informers` knows when the
cluster's own loops have seen it.
"""

from cluster.state.unfinished_restore import DEFAULT_SNAPSHOT

DEFAULT_NAME = DEFAULT_SNAPSHOT
