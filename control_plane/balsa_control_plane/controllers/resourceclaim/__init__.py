"""resourceclaim: creates the ResourceClaims that pods request by template, and deallocates claims that no pod uses.

plan.py   what a pod needs, what becomes of a claim (pure)
loop.py   informers, keys, writes
"""

from balsa_control_plane.controllers.resourceclaim.loop import ResourceClaimController

__all__ = ["ResourceClaimController"]
