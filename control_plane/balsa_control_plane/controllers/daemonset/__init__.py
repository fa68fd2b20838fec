"""daemonset: one pod on every node that should have one, of the newest template as the update strategy allows.

plan.py      which nodes need a pod, which pods are too many (pure)
update.py    which pods of an old revision are replaced (pure)
history.py   which revisions are duplicates, and which may go
backoff.py   how soon a pod that failed is recreated (pure)
tally.py     which nodes a reconcile must examine, and counts of the others (pure)
status.py    the DaemonSet's status (pure)
loop.py      carries the plan out
"""

from balsa_control_plane.controllers.daemonset.loop import DaemonSetController

__all__ = ["DaemonSetController"]
