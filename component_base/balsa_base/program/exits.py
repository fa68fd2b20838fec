"""Exit statuses that a supervisor needs to know. Commands read them too, so nothing is imported here."""

EXIT_FORGOTTEN = 3
"""A store member whose data is gone: a restart changes nothing, it has to be added to its cluster again."""
EXIT_REMOVED = 4
"""A store member that was removed from its cluster."""
