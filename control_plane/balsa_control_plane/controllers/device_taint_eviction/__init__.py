"""device-taint-eviction: deletes pods from devices that are tainted.

plan.py   which pods to evict and when, and the status of a DeviceTaintRule (pure)
loop.py   informers, keys, writes
"""

from balsa_control_plane.controllers.device_taint_eviction.loop import DeviceTaintEvictionController

__all__ = ["DeviceTaintEvictionController"]
