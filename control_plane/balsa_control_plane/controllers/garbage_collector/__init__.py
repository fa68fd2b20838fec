"""garbage-collector: deletes what nobody owns any more, and carries out foreground and orphan deletion."""

from balsa_control_plane.controllers.garbage_collector.loop import GarbageCollector

__all__ = ["GarbageCollector"]
