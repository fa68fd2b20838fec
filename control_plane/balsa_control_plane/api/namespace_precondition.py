"""The header by which a deletion names the UID of the namespace that it is meant for.

A path names a namespace only by its name, and a deletecollection has no precondition for that. Without the header, a
late request of the namespace controller would empty the next namespace of the same name.
"""

HEADER = "Balsa-Namespace-Uid"
