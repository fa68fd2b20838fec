"""horizontalpodautoscaler: scales a workload to the number of replicas that its metrics call for."""

from balsa_control_plane.controllers.podautoscaler.loop import HorizontalPodAutoscalerController

__all__ = ["HorizontalPodAutoscalerController"]
