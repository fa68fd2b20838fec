"""What `balsa at`, `open`, `history` and `revert` share.

moment, kinds         the times and the objects that a person names
journals              a cluster's journal, opened and copied
server, states        the process that serves a past state, and how it is started
command_runner        runs a command against a snapshot
source                which state a command reads: the present, that of `balsa at`, or the last one of an export
change_filter         which changes `balsa history` shows (pure)
history_text          a change as a person reads it
revert                what to write so that an object is as it was (pure)
contents              which objects of a namespace are reverted, and in which order (pure)
"""
