"""cronjob: makes a Job at every time of a schedule, which `balsa_control_plane.api.cron_schedule` parses.

plan.py       which run is due, and which finished Jobs to delete (pure)
loop.py       carries the plan out
"""

from balsa_control_plane.controllers.cronjob.loop import CronJobController

__all__ = ["CronJobController"]
