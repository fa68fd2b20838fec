"""How a volume of Balsa's whose data is gone is told from one that has had none yet.

A local volume gets its directory at its first mount, so a missing directory says nothing by itself. What says it
is an annotation of the PersistentVolume, which outlives the node and its machine, and travels with every copy of
the cluster's objects.
"""

from __future__ import annotations

from control_plane.api import meta
from control_plane.api.meta import Object

HAS_DATA = "balsa.dev/has-data"
GONE = "the volume's data is gone"  # in the events of a pod that wants it


def has_data(volume: Object) -> bool:
    """Report whether a node has made this volume's directory."""
    return HAS_DATA in meta.annotations(volume)


def with_data(volume: Object) -> Object:
    """Return the volume with the annotation that it has data."""
    annotations = {**meta.annotations(volume), HAS_DATA: "true"}
    return {**volume, "metadata": {**volume["metadata"], "annotations": annotations}}
