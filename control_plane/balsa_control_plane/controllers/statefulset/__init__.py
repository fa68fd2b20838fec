"""statefulset: runs pods that have stable names, an order, and storage of their own."""

from balsa_control_plane.controllers.statefulset.loop import StatefulSetController

__all__ = ["StatefulSetController"]
