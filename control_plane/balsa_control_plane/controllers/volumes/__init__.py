"""The controllers of persistent volumes: they bind claims, provision and attach volumes, and protect those in use.

claims.py       which volume fits a claim; the parts of a binding, as objects (pure)
volumes.py      what becomes of a volume, seen from its side (pure)
local_path.py   the volumes of our own provisioner: directories of a node (pure)
clones.py       when a claim can be a copy of another one (pure)
volume_side.py  carries out what volumes.py says
binder.py       the loop: persistentvolume-binder, from the claim's side
attachments.py  which CSI volumes are to be attached where (pure)
attachment_ledger.py  the loop's own writes that its cache lacks, and who holds an attachment (pure)
attach_detach.py  the loop: VolumeAttachments, and what nodes are told of them
attributes_class.py  the finalizer of classes in use
provisioner.py  the loop: local-path-provisioner, which makes, grows and deletes volumes
expander.py     a bound claim that asks for more than another provisioner gave it
protection.py   the finalizers of claims and volumes in use
ephemeral.py    claims of pods with ephemeral volumes
unsupported.py  the loop: events for fields that have no effect here
"""

from balsa_control_plane.controllers.volumes.attach_detach import AttachDetachController
from balsa_control_plane.controllers.volumes.attributes_class import VolumeAttributesClassProtectionController
from balsa_control_plane.controllers.volumes.binder import PersistentVolumeBinder
from balsa_control_plane.controllers.volumes.ephemeral import EphemeralVolumeController
from balsa_control_plane.controllers.volumes.expander import PersistentVolumeExpander
from balsa_control_plane.controllers.volumes.protection import (
    ClaimProtectionController,
    VolumeProtectionController,
)
from balsa_control_plane.controllers.volumes.provisioner import LocalPathProvisioner
from balsa_control_plane.controllers.volumes.unsupported import UnsupportedStorageController

__all__ = [
    "AttachDetachController",
    "ClaimProtectionController",
    "EphemeralVolumeController",
    "LocalPathProvisioner",
    "PersistentVolumeBinder",
    "PersistentVolumeExpander",
    "UnsupportedStorageController",
    "VolumeAttributesClassProtectionController",
    "VolumeProtectionController",
]
