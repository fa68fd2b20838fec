"""The journal: every change of every object for some days, with who made it and what caused it.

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
