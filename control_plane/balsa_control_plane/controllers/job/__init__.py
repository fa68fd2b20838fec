"""job: runs pods until enough of them have succeeded, or too many have failed.

indexes.py         sets of completion indexes, as Jobs write them: "0-2,5"
counting.py        counts each finished pod exactly once (pure)
failure_policy.py  what the failure of one pod means (pure)
success_policy.py  whether enough indexes have succeeded (pure)
backoff.py         how long the next pod waits after failures (pure)
per_index.py       failures and limits of each index (pure)
plan.py            what to make and delete next; when the job is over (pure)
status.py          the Job's status (pure)
loop.py            carries the plan out
"""

from balsa_control_plane.controllers.job.loop import JobController

__all__ = ["JobController"]
