"""The journal: every change of every object for some days, with who made it and what caused it.

format      the file format, version 1: frames, and what is in them
samples     how objects are compressed: against others that are like them
sealing     the key under which Secrets are kept
notes       who made a change, as the server that answered the request writes it down
encoder     changes → frames
writer      frames → one file after another, within bounds
parts       frames as readers hold them, and the objects that they leave
segment     one file, read
journal     all of them: `Journal.changes(since, until, object)` and `Journal.state(moment)`
doubts      why a state may be wrong: gaps, damage, a clock that went back
catch_up    asks the recorder for the changes of the last second
rewriting   a copy of a file with other values, for an export
change      one change as readers get it, and what it has changed

Anyone who can read the files can read every object except Secrets. This package does not depend on a server or its
store.
"""

from balsa_control_plane.journal.change import Change, Difference, Reference
from balsa_control_plane.journal.format import BadJournal, Kind
from balsa_control_plane.journal.journal import Journal, Moment, State
from balsa_control_plane.journal.sealing import NoKey

__all__ = [
    "BadJournal",
    "Change",
    "Difference",
    "Journal",
    "Kind",
    "Moment",
    "NoKey",
    "Reference",
    "State",
]
