"""daemonset: one pod on every node that should have one, of the newest template as the update strategy allows."""

from balsa_control_plane.controllers.daemonset.loop import DaemonSetController

__all__ = ["DaemonSetController"]
