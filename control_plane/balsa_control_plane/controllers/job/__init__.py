"""job: runs pods until enough of them have succeeded, or too many have failed."""

from balsa_control_plane.controllers.job.loop import JobController

__all__ = ["JobController"]
