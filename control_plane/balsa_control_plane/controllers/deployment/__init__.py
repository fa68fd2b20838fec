"""deployment: rolls a template out over replica sets, one per revision of the template."""

from balsa_control_plane.controllers.deployment.loop import DeploymentController

__all__ = ["DeploymentController"]
